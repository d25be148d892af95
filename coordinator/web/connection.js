'use strict';
// The connection to the server, and the run's state. That follows from the newest reply alone, because a coordinator
// and `quorum view` may take turns on one port. In a report the replies are embedded and nothing is fetched.
{
  const embedded = window.QUORUM_REPORT || null;
  // The server is asked after this long without news, and is silent once it has not answered for `SILENT_MS`.
  const QUIET_MS = 2000;
  const SILENT_MS = 4000;
  const DEADLINE_MS = 60000;

  Q.isReport = Boolean(embedded);
  // With `?run=N`, the page is about that one of several runs alone.
  Q.picked = new URLSearchParams(location.search).get('run');
  Q.findRunPath = (index) => (index > 0 ? 'runs/' + index + '/' : '');
  Q.root = 'api/v1/' + Q.findRunPath(Number(Q.picked));

  // The newest overview, and when it came.
  let run = null;
  let heardAt = 0;
  // When the pending request for the overview was sent, and the error of the last one.
  let askedAt = null;
  let failure = null;
  let stream = null;

  class NoConnection extends Error {}

  Q.api = async (path) => {
    if (embedded) {
      const key = path.startsWith('steps?') ? 'steps' : path;
      if (key in embedded.answers) return embedded.answers[key];
      throw new Error('this report holds sample groups only; open the run with `quorum view` to see all');
    }
    const response = await fetch(Q.root + path, { signal: AbortSignal.timeout(DEADLINE_MS) }).catch((error) => {
      if (error.name === 'TimeoutError') throw new Error('The server has not answered within a minute.');
      throw new NoConnection(describeLoss().notice.replaceAll('`', ''));
    });
    if (response.ok) return response.json();
    const text = await response.text();
    let error = text.trim();
    try { error = JSON.parse(text).error; } catch (_) { /* plain text: no token, or a foreign host */ }
    throw new Error(error || response.statusText);
  };
  Q.image = (hash, path) => (embedded ? embedded.images[hash] || '' : Q.root + path + 'images/' + hash);

  // Keeps a late reply from replacing a newer one. `begin` returns a test of whether its request is still the newest.
  Q.orderRequests = () => {
    let count = 0;
    return {
      begin() {
        const own = ++count;
        return () => own === count;
      },
      dropAll() { count++; },
    };
  };

  const command = (verb) => '`quorum ' + verb + ' ' + run.quoted_dir + '`';
  const adviseResume = () => 'Resume it with ' + command('resume') + ', or look at it with ' + command('view') + '.';
  const isWorking = () => run.status?.state === 'running' || Boolean(run.status?.final_check);

  function describeEnd() {
    const { state, reason } = run.status ?? {};
    const later = 'To open it later, run ' + command('view') + '.';
    switch (state) {
      case 'complete': return { label: 'finished', notice: 'The run has finished. ' + later };
      case 'halted': return { label: 'stopped', notice: 'The run has stopped itself, for the reason at the top of this page. ' + later };
      case 'stopped': return { label: 'stopped', notice: 'The run has stopped on request, such as Ctrl-C or SIGTERM. ' + adviseResume() };
      case 'preempted': return { label: 'stopped', notice: 'The run has stopped because it was preempted. ' + adviseResume() };
      case 'failed': return { label: 'failed', notice: 'The run has failed: ' + reason + '. ' + later };
      default: return { label: 'stopped', notice: 'The run has ended, and its terminal says why. ' + later };
    }
  }

  function describeLoss() {
    const label = 'no connection';
    if (!run?.live) return { label, notice: 'This page’s `quorum view` has ended. Start it again, and the page goes on.' };
    if (!isWorking()) return describeEnd();
    return { label, notice: 'The run is gone, or the connection to it is lost. ' + adviseResume() };
  }

  function describeSilence() {
    const server = run.live ? 'The coordinator' : 'This page’s `quorum view`';
    const cause = failure?.message ?? 'It may be suspended or overloaded, or the network may be down.';
    return { label: 'silent', notice: server + ' has sent no news since ' + new Date(heardAt).toLocaleTimeString() + '. ' + cause };
  }

  function describeStored() {
    const isUnfinished = run.method && run.committed < run.steps && !run.halted;
    const unfinished = 'This run has ' + run.committed + ' of its ' + run.steps + ' steps. Unless it is still running, resume it with ' + command('resume') + '.';
    return { label: embedded ? 'report' : 'stored run', notice: isUnfinished ? unfinished : '' };
  }

  // The state as a `label`, a `notice` with commands between backticks, and `isLive` if clocks may run on.
  Q.findState = () => {
    if (failure instanceof NoConnection) return describeLoss();
    if (run.live && !isWorking()) return describeEnd();
    const isOverdue = askedAt !== null && Date.now() - Math.max(askedAt, heardAt) > SILENT_MS;
    if (failure || isOverdue) return describeSilence();
    return run.live ? { label: '● live', notice: '', isLive: true } : describeStored();
  };

  function accept(overview) {
    // Another run has taken the port over.
    if (run && overview.run_id !== run.run_id) {
      location.reload();
      return;
    }
    // Events leave the configuration out.
    run = { ...run, ...overview };
    heardAt = Date.now();
    failure = null;
  }

  Q.connect = async () => {
    const overview = await Q.api('run');
    accept(embedded ? { ...overview, live: false } : overview);
    return run;
  };
  Q.countSecondsSinceNews = () => (Date.now() - heardAt) / 1000;

  function closeStream() {
    stream?.close();
    stream = null;
  }

  // The stream only brings news sooner. Whether the server is there is known from plain requests.
  function openStream(onNews) {
    if (stream || !run.live || document.hidden) return;
    stream = new EventSource(Q.root + 'events');
    stream.onerror = closeStream;
    stream.addEventListener('run', (event) => {
      accept(JSON.parse(event.data));
      onNews(run);
    });
  }

  async function ask(onNews) {
    const before = run;
    askedAt = Date.now();
    const { overview, error } = await Q.api('run').then((overview) => ({ overview }), (error) => ({ error }));
    askedAt = null;
    // The stream has brought something newer.
    if (run !== before) return;
    if (error) {
      failure = error;
      closeStream();
      return;
    }
    accept(overview);
    openStream(onNews);
    onNews(run);
  }

  // Calls `onNews` with each overview, and `onTick` once a second, while the page can be seen.
  Q.follow = ({ onNews, onTick }) => {
    const tick = () => {
      // Browsers open six connections to a server at most: a page that nobody sees gives its own back.
      if (document.hidden) {
        closeStream();
        return;
      }
      if (askedAt === null && Date.now() - heardAt >= QUIET_MS) ask(onNews);
      onTick();
    };
    openStream(onNews);
    document.addEventListener('visibilitychange', tick);
    setInterval(tick, 1000);
  };
}
