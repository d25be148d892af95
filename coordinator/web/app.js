'use strict';
// The page: loads the history, listens for news, fills the tiles and the fleet.
// In a report the answers are embedded and nothing is fetched.
{
  const h = Q.h, $ = (id) => document.getElementById(id);
  const embedded = window.QUORUM_REPORT || null;

  Q.isReport = Boolean(embedded);
  // With `?run=N`, the page is about that one of several runs alone.
  const picked = new URLSearchParams(location.search).get('run');
  const API = 'api/v1/' + (Number(picked) > 0 ? 'runs/' + Number(picked) + '/' : '');

  Q.api = async (path) => {
    if (embedded) {
      if (path in embedded.answers) return embedded.answers[path];
      throw new Error('this report holds sample groups only; open the run with `quorum view` to see all');
    }
    const response = await fetch(API + path).catch(() => { throw new Error(explainSilence().replaceAll('`', '')); });
    if (response.ok) return response.json();
    const text = await response.text();
    let error = text.trim();
    try { error = JSON.parse(text).error; } catch (_) { /* plain text: no token, or a foreign host */ }
    throw new Error(error || response.statusText);
  };
  Q.image = (hash, path) => (embedded ? embedded.images[hash] || '' : API + path + 'images/' + hash);

  const WORDS = { starting: 'Starting', healthy: 'Healthy', watch: 'Watch', collapsing: 'Collapsing', failing: 'Failing',
    improved: 'Improved', worse: 'Worse', cannot_tell: 'Cannot tell', not_measured: 'Not measured' };
  const time = Q.time;
  const last = (key) => { const c = Q.columns[key] || []; for (let i = c.length - 1; i >= 0; i--) if (c[i] !== null) return c[i]; return null; };
  const tile = (value, label, extra) => h('div', { class: 'tile' }, h('b', null, value), h('span', null, label), extra || null);

  const interval = (f, key) => '[' + f[key + '_interval'].map((end) => (100 * end).toFixed(1)).join(', ') + ']';

  let run = null;
  // When `run` was told, by this clock: what counts time is counted on from there.
  let told = Date.now();
  const since = () => (Date.now() - told) / 1000;
  const LATE = 6;
  // The fleet by id: each member's newest status, its `state`, and `at`, the time when it last took part.
  const seen = new Map();
  // How long a member that the status no longer lists stays in the fleet.
  const REMEMBERED_MS = 600000;
  // Whether the coordinator has stopped answering. What it said last is then no longer the present.
  let isGone = false;
  const isLive = () => run.live && !isGone;
  // Whether the run waits for a lost member. It then has no speed and no time left.
  const isPaused = () => Boolean(isLive() && run.status?.waiting?.lost);

  // Counts what the current stage works through: repeated steps, rows or steps.
  function progressTile(status) {
    const count = (done, all, label) => tile(done + ' of ' + all, label, h('progress', { max: all, value: done }));
    if (!isLive()) return count(run.committed, run.steps, 'steps');
    if (status.final_check) return tile('Trained', 'running ' + status.final_check, h('progress'));
    if (status.repeating) return count(status.repeating.step, status.repeating.last, 'resuming: repeating steps');
    const phase = status.doing?.phase;
    const rows = status.rows;
    if (!rows?.all || phase === 'train' || phase === 'complete') return count(run.committed, run.steps, status.phase || 'steps');
    if (phase === 'sample') return count(run.committed, run.steps, `steps; ${rows.done} of ${rows.all} rows sampled`);
    return count(rows.done, rows.all, 'rows: ' + status.phase);
  }

  function tiles() {
    const s = run.status || {}, versions = Object.keys(run.evaluations || {}).map(Number).sort((a, b) => a - b);
    const newest = versions.length ? run.evaluations[versions.at(-1)] : null;
    const workers = (s.members || []).filter((m) => m.role === 'rollout_worker').length;
    const step = last('step_seconds'), left = run.steps - run.committed;
    const list = [progressTile(s)];
    // While a teacher labels, its votes are newer than those of any step.
    const whose = s.teacher ? 'teacher’s ' : '';
    const reward = s.teacher?.reward_mean ?? last('reward_mean');
    const agreement = s.teacher?.agreement_mean ?? last('agreement_mean');
    if (Q.votes && reward !== null) list.push(tile(Q.number(reward), whose + 'reward'));
    if (Q.votes && agreement !== null) list.push(tile(Q.percent(agreement), whose + 'vote agreement'));
    if (!Q.samples && last('loss') !== null) list.push(tile(Q.number(last('loss')), 'loss'));
    const measuredAt = versions.at(-1) ? 'at step ' + versions.at(-1) : 'at the start';
    if (newest?.reward && run.evaluations[0]?.reward?.decides) list.push(tile(Q.number(newest.reward.greedy), 'held-out reward ' + measuredAt));
    else if (newest) list.push(tile(Q.percent(newest.greedy), 'held-out accuracy ' + measuredAt));
    if (isPaused()) list.push(tile('Paused', 'waiting for a lost member'));
    else if (!Q.samples && step) list.push(tile(Q.number((60 * last('samples')) / step), 'rows per minute'));
    else if (last('tokens_per_second') !== null) list.push(tile(Q.number(last('tokens_per_second')), 'tokens per second'));
    if (Q.samples && step !== null) list.push(tile(step < 60 ? step.toFixed(1) + ' s' : time(step), 'per step'));
    if (isLive()) {
      list.push(tile(String(workers), workers === 1 ? 'rollout worker' : 'rollout workers'));
      const isOver = s.complete && !s.final_check;
      if (left > 0 && s.pace && s.state === 'running' && !isPaused()) list.push(tile(time(s.pace.seconds_left), 'left'));
      else list.push(tile(time(s.seconds + (isOver ? 0 : since())), 'so far'));
    }
    $('tiles').replaceChildren(...list);
  }

  function heading({ level, nothing_learned: nothingLearned, is_start_only: isStartOnly }) {
    if (nothingLearned) return 'Nothing was learned';
    if (isStartOnly) return 'Measured so far';
    return WORDS[level] || level;
  }
  Q.heading = heading;

  function verdict() {
    for (const id of ['outcome', 'verdict']) {
      const { level, line, finding, evidence, next, prompt, other_questions: other } = run[id], box = $(id);
      // A run without a method only answers questions, for example as a voter.
      box.hidden = !run.method;
      box.className = run[id].nothing_learned ? 'worse' : level;
      box.children[0].textContent = heading(run[id]);
      box.children[1].replaceChildren(finding || line, ...(finding ? [h('small', null, 'Evidence: ' + evidence), ...(prompt ? [h('small', null, 'Prompt: ' + prompt)] : []), ...(other ? [h('small', null, 'Other questions: ' + other)] : []), h('small', null, 'Next: ' + next)] : []));
    }
    const v = run.verdict, headline = ['starting', 'healthy'].includes(v.level) ? run.outcome : v;
    const remarks = v.reasons.slice(1).map((r) => r.text);
    if (run.drift_caveat) remarks.push('Stable training can still lose accuracy. The check for drift says: ' + run.drift_caveat + '.');
    if (run.suspect_settings.length) remarks.push('Settings to look at: ' + run.suspect_settings.join(', ') + '.');
    $('reasons').replaceChildren(...remarks.map((text) => h('li', null, text)));
    document.title = heading(headline) + ' · ' + run.committed + '/' + run.steps + ' · Quorum';
  }

  // The coordinator puts ids between backticks.
  const withCode = (text) => text.split('`').map((part, i) => (i % 2 ? h('code', null, part) : part));

  // Why the server does not answer, and what to do. Commands stand between backticks.
  function explainSilence() {
    if (!run?.live) return 'This page’s `quorum view` has ended. Start it again, and reload the page.';
    const view = '`quorum view ' + run.quoted_dir + '`';
    const resume = '`quorum resume ' + run.quoted_dir + '`';
    const { state, complete, final_check: finalCheck } = run.status ?? {};
    if (state === 'halted') return 'The run has stopped itself. Open it with ' + view + '.';
    if (complete && !finalCheck) return 'The run has finished. Open it with ' + view + '.';
    const end = state === 'running' ? 'The run is gone, or the connection to it is lost' : 'The run has stopped';
    return end + '. Resume it with ' + resume + ', or look at it with ' + view + '.';
  }

  function showState() {
    const isUnfinished = !run.live && run.method && run.committed < run.steps && !run.halted;
    const unfinished = 'This run has ' + run.committed + ' of its ' + run.steps + ' steps. Unless it is still running, resume it with `quorum resume ' + run.quoted_dir + '`.';
    const text = isGone ? explainSilence() : isUnfinished ? unfinished : '';
    $('state').hidden = !text;
    // A selection of the command must survive the next attempt to connect.
    if ($('state').textContent !== text.replaceAll('`', '')) $('state').replaceChildren(...withCode(text));
  }

  function waiting() {
    const w = isLive() && run.status && run.status.waiting;
    const box = $('waiting');
    box.hidden = !w;
    if (!w) return;
    const waited = time(w.seconds + since()) + ' of at most ' + time(w.limit_seconds);
    box.classList.toggle('lost', isPaused());
    if (isPaused()) box.replaceChildren('Lost ', ...withCode(w.lost), '. The run is paused and has waited ' + waited + '.');
    else box.textContent = 'Waiting for ' + w.for + ': ' + waited + '.';
  }

  // A member is `lost` while the coordinator says so, and `gone` once the status no longer lists it.
  function updateSeen(now) {
    for (const member of seen.values()) member.state = 'gone';
    for (const m of run.status?.lost_members || []) seen.set(m.id, { ...m, state: 'lost', at: told - 1000 * m.lost_seconds_ago });
    for (const m of run.status?.members || []) seen.set(m.id, { ...m, state: m.last_seen_seconds_ago > LATE ? 'late' : 'here', at: now });
    for (const [id, member] of seen) if (member.state === 'gone' && now - member.at > REMEMBERED_MS) seen.delete(id);
  }

  function lastSeen(member, now) {
    if (member.state === 'here') return 'just now';
    if (member.state === 'late') return time(member.last_seen_seconds_ago + since()) + ' ago';
    return member.state + ' ' + time((now - member.at) / 1000) + ' ago';
  }

  function fleetRow(member, now) {
    const isPresent = member.state === 'here' || member.state === 'late';
    const isWorker = member.role !== 'learner';
    const mark = member.state === 'lost' ? 'lost' : isPresent && member.starting ? 'starting' : null;
    const cell = (text) => h('td', null, text || '–');
    const number = (applies, value) => h('td', { class: 'n' }, applies ? String(value) : '–');
    return h('tr', { class: member.state, 'data-id': member.id },
      h('td', { title: member.pid ? 'process ' + member.pid : '' }, member.id, mark && h('span', { class: 'chip ' + mark }, mark)),
      cell(member.host),
      cell(member.role.replace('_', ' ')),
      cell(member.instruction_set),
      number(true, member.version),
      number(isWorker && isPresent, member.leases),
      number(isWorker, member.delivered),
      number(isWorker && isPresent && !isPaused(), Q.number(member.tokens_per_second)),
      number(true, lastSeen(member, now)));
  }

  // Lost members come first, so that a large fleet does not hide them.
  const PLACE = { lost: 0, here: 1, late: 1, gone: 2 };

  function fleet() {
    $('fleet-section').hidden = !isLive();
    if (!isLive()) return;
    const now = Date.now();
    updateSeen(now);
    const inOrder = (a, b) => PLACE[a.state] - PLACE[b.state] || a.id.localeCompare(b.id, undefined, { numeric: true });
    const members = [...seen.values()].sort(inOrder);
    $('fleet').tBodies[0].replaceChildren(...members.map((member) => fleetRow(member, now)));
  }

  function accuracy() {
    const versions = Object.keys(run.evaluations || {}).map(Number).sort((a, b) => a - b);
    $('table-section').hidden = !versions.length;
    const cell = (f, key) => h('td', { class: 'n' }, Q.percent(f[key]) + ' ' + interval(f, key));
    const first = run.evaluations?.[versions[0]];
    const fieldHeadings = first?.fields ? [...first.fields.map((field) => `Greedy, ${field.name}`), 'Valid JSON'] : [];
    const headings = ['Questions', 'Greedy', 'Mean of samples', 'Mean at low temperature', 'Vote', ...fieldHeadings, ...(first?.sets || []).map((set) => `Greedy, ${set.name}`)];
    const number = (text) => h('td', { class: 'n' }, text);
    const row = (version) => {
      const f = run.evaluations[version];
      const byField = f.fields ? [...f.fields.map((field) => cell(field, 'greedy')), number(Q.percent(f.valid))] : [];
      const measures = ['greedy', 'mean', 'mean_cool', 'vote'].map((key) => cell(f, key));
      const step = h('td', null, version === 0 ? '0 (start)' : String(version));
      const cells = [step, number(String(f.n)), ...measures, ...byField, ...(f.sets || []).map((set) => cell(set, 'greedy'))];
      cells.forEach((one, i) => { one.dataset.title = ['Step', ...headings][i]; });
      return h('tr', null, ...cells);
    };
    $('table').replaceChildren(
      h('thead', null, h('tr', null, h('th', null, 'Step'), ...headings.map((t) => h('th', { class: 'n' }, t)))),
      h('tbody', null, ...versions.map(row)));
  }

  function news(fresh) {
    // Another run has taken the port over.
    if (run && fresh.run_id !== run.run_id) { location.reload(); return; }
    run = { ...run, ...fresh };
    told = Date.now();
    isGone = false;
    Q.live = run.live;
    show();
  }

  function show() {
    $('subject').textContent = run.model + ' · ' + (run.method ? run.method + ' · learning rate ' + Number(run.learning_rate.toPrecision(3)).toExponential() : 'answering questions');
    $('run').textContent = 'run ' + run.run_id + ' · ' + run.run_dir;
    const told = [run.halted || (run.drift_advice && 'The model has drifted, and ' + run.drift_advice), run.note].filter(Boolean).join(' ');
    $('note').hidden = !told;
    $('note').textContent = told;
    showState(); verdict(); tiles(); waiting(); fleet(); accuracy();
    Q.offerChanges(run.answer_sets);
    $('foot').textContent = 'Quorum ' + run.quorum_version + ' · configuration ' + run.config_digest + ' · weights ' + (run.weights_sha256 || 'not published yet') + (run.extended_from && run.extended_from.length ? ' · extended after step ' + run.extended_from.join(', ') : '');
  }

  // Voters are weighed before the first step, so there is nothing new to ask for after it.
  let asked = false;
  async function voters() {
    const stepped = Q.columns.step.length > 0;
    await Q.voters();
    asked = stepped;
  }

  // One request at a time; news that comes meanwhile is fetched by the next round.
  let busy = false, rewinds = 0;
  async function catchUp() {
    if (busy) return;
    busy = true;
    try {
      // After a return to a checkpoint, the steps that were fetched are no longer the run's.
      const now = run.status?.rewinds ?? rewinds, rewound = now !== rewinds || run.committed < Q.columns.step.length && !run.live;
      rewinds = now;
      if (rewound) for (const column of Object.values(Q.columns)) column.length = 0;
      const fresh = rewound || Q.columns.step.length < run.committed;
      if (fresh) Q.add(await Q.api('steps?from=' + (Q.columns.step.length + 1) + '&keys=' + Q.keys.join(',')));
      const moved = JSON.stringify(Q.runs[0].evaluations) !== JSON.stringify(run.evaluations || {})
        || Q.runs[0].driftChecks?.length !== run.drift_checks?.length;
      Q.runs[0].evaluations = run.evaluations || {};
      Q.runs[0].driftChecks = run.drift_checks;
      if (fresh && Q.columns.step.length && !asked) await voters();
      if (fresh || moved) { Q.curves(); tiles(); }
      if (fresh && Q.isListCurrent()) Q.list();
    } finally { busy = false; }
  }

  // There are colours for so many curves.
  const MOST_CURVES = 6;

  // Other runs on this page: their table, their curves beside the first one's, their groups to choose.
  async function others() {
    const all = embedded || picked !== null ? [] : await Q.api('runs');
    if (all.length < 2) return;
    const base = (dir) => dir.replace(/\/+$/, '').split('/').at(-1);
    const names = all.map((r, i) => (all.filter((o) => base(o.run_dir) === base(r.run_dir)).length > 1 ? r.run_dir : base(r.run_dir)) || 'run ' + (i + 1));
    await Q.showComparison(names);
    for (let i = Math.max(1, all.length - MOST_CURVES + 1); i < all.length; i++) {
      const other = { name: names[i], path: 'runs/' + i + '/', columns: { step: [] }, evaluations: {} };
      const [about, steps] = await Promise.all([Q.api(other.path + 'run'), Q.api(other.path + 'steps?keys=' + Q.keys.join(','))]);
      other.evaluations = about.evaluations || {};
      other.driftChecks = about.drift_checks;
      Q.add(steps, other);
      Q.runs.push(other);
      Q.samples ||= other.columns.entropy_sampled?.some((v) => v !== null);
    }
    Q.runs[0].name = names[0];
    $('runs').hidden = $('pick').hidden = false;
    $('runs').replaceChildren(...Q.runs.map((r, i) => h('i', { style: { '--k': 'var(--c' + (i + 1) + ')' } }, r.name)), 'A chart of several metrics shows only its first.');
    $('filters').elements.run.replaceChildren(...Q.runs.map((r, i) => h('option', { value: i }, r.name)));
  }

  // In a report there is no server to ask.
  function embeddedCsv() {
    const columns = Object.entries(embedded.answers.steps.columns).filter(([key]) => key !== 'step');
    const line = (step, i) => [step, ...columns.map(([, c]) => (c[i] === null ? '' : c[i]))].join(',');
    const text = ['step,' + columns.map(([key]) => key).join(','), ...embedded.answers.steps.columns.step.map(line)].join('\n') + '\n';
    $('csv').href = 'data:text/csv,' + encodeURIComponent(text);
    $('csv').download = run.run_id + '-steps.csv';
  }

  async function begin() {
    const history = embedded ? embedded.answers.steps : Q.api('steps?keys=' + Q.keys.join(','));
    const [first, steps] = await Promise.all([Q.api('run'), history]);
    if (embedded) {
      first.live = false;
      $('filters').hidden = true;
      $('change-filters').querySelector('[value=all]').remove();
    }
    $('csv').href = API + 'steps.csv';
    $('config').textContent = first.config_toml || '';
    // Self-training and supervised runs sample nothing in their steps. Self-training has its teacher's votes.
    Q.samples = !/^kind = "(imitation|sft)"$/m.test(first.config_toml);
    Q.votes = !/^kind = "sft"$/m.test(first.config_toml);
    Q.regularised = !/^beta = 0(\.0)?$/m.test(first.config_toml) || /^kind = "distillation"$/m.test(first.config_toml);
    $('filters').elements.preset.parentElement.hidden = !Q.samples;
    $('browsing').textContent = Q.samples ? 'Groups' : 'What was trained on';
    Q.add(steps);
    Q.runs[0].evaluations = first.evaluations || {};
    Q.runs[0].driftChecks = first.drift_checks;
    news(first);
    Q.looking($('looking'));
    await others();
    Q.curves();
    performance.mark('drawn');
    await voters();
    if (embedded) embeddedCsv();
    const named = Q.restore();
    await Q.list();
    const group = document.querySelector('#list .group');
    if (named) {
      await Q.open(...named);
      $('browser').scrollIntoView();
    } else if (group && (embedded || !matchMedia('(max-width: 760px)').matches)) await Q.open(...group.dataset.at.split('/'), true);
    performance.mark('ready');
    if (!run.live) {
      $('link').textContent = embedded ? 'report' : 'not running';
      if (!embedded) setTimeout(follow, FOLLOW_MS);
      return;
    }
    listen();
    // Browsers open six connections to a server at most: a page that nobody sees gives its own back.
    document.addEventListener('visibilitychange', () => (document.hidden ? hush() : listen()));
    setInterval(() => { if (!document.hidden) { fleet(); waiting(); if (stream?.readyState === EventSource.OPEN) tiles(); } }, 1000);
  }

  const FOLLOW_MS = 3000;
  let stream = null, again = null;
  function hush() {
    clearTimeout(again);
    if (stream) stream.close();
    stream = null;
  }

  function listen() {
    hush();
    stream = new EventSource(API + 'events');
    stream.addEventListener('run', (event) => { isPolling = false; news(JSON.parse(event.data)); $('link').textContent = '● live'; catchUp().catch(() => {}); });
    stream.onerror = () => {
      // The stream may only have been refused, because too many listen. A plain request tells.
      hush();
      again = setTimeout(poll, isGone || isPolling ? FOLLOW_MS : 0);
    };
  }

  let isPolling = false;
  async function poll() {
    try {
      news(await Q.api('run'));
      isPolling = true;
      $('link').textContent = '● every few seconds';
      await catchUp();
    } catch (_) {
      isGone = true;
      $('link').textContent = run.status?.complete ? 'the run is over' : 'no connection to the coordinator …';
      show();
    }
    if (!document.hidden) listen();
  }

  // A run that is only looked at may be resumed or compared meanwhile.
  async function follow() {
    try {
      const fresh = document.hidden ? run : { ...run, ...await Q.api('run') };
      if (JSON.stringify(fresh) !== JSON.stringify(run)) {
        news(fresh);
        await catchUp();
      }
    } catch (_) { /* The page stays as it is. */ }
    setTimeout(follow, FOLLOW_MS);
  }

  $('theme').addEventListener('click', () => {
    const dark = getComputedStyle(document.documentElement).getPropertyValue('--bg').trim() === '#12151a';
    document.documentElement.dataset.theme = dark ? 'light' : 'dark';
    try { localStorage.setItem('theme', document.documentElement.dataset.theme); } catch (_) { /* a private window */ }
    Q.curves(true);
  });
  try { const theme = localStorage.getItem('theme'); if (theme) document.documentElement.dataset.theme = theme; } catch (_) { /* a private window */ }
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => Q.curves(true));
  begin().catch((error) => { $('link').textContent = String(error.message || error); });
}
