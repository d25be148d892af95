'use strict';
// The page: shows the run's overview as its state, its outcome, the tiles and the fleet, and keeps the rest up to date.
{
  const h = Q.h, $ = (id) => document.getElementById(id);

  const WORDS = { starting: 'Starting', healthy: 'Healthy', watch: 'Watch', collapsing: 'Collapsing', failing: 'Failing',
    improved: 'Improved', worse: 'Worse', cannot_tell: 'Cannot tell', not_measured: 'Not measured' };
  const time = Q.time;
  const last = (key) => Q.columns[key]?.at(-1) ?? null;
  const tile = (value, label, extra) => h('div', { class: 'tile' }, h('b', null, value), h('span', null, label), extra || null);

  const interval = (f, key) => '[' + f[key + '_interval'].map((end) => Q.round(100 * end, 1)).join(', ') + ']';

  let run = null;
  let state = null;
  // What counts time is counted on from the newest overview.
  const since = Q.countSecondsSinceNews;
  const LATE = 6;
  // The fleet by id: each member's newest status, its `state`, and `at`, the time when it last took part.
  const seen = new Map();
  // How long a member that the status no longer lists stays in the fleet.
  const REMEMBERED_MS = 600000;
  const isLive = () => Boolean(state.isLive);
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

  // Before the first step and after the last, only a running evaluation has a time left.
  function timeTile(status) {
    const hasPace = status.pace && run.committed < run.steps;
    const inTest = status.test_seconds_left ?? null;
    if (isPaused() || (!hasPace && inTest === null)) return tile(time(status.seconds + since()), 'so far');
    if (hasPace) return tile(time(status.pace.seconds_left), 'left');
    return tile(time(inTest), status.doing?.phase === 'evaluate' ? 'left in this evaluation' : 'left');
  }

  function tiles() {
    const s = run.status || {}, versions = Object.keys(run.evaluations || {}).map(Number).sort((a, b) => a - b);
    const newest = versions.length ? run.evaluations[versions.at(-1)] : null;
    const workers = (s.members || []).filter((m) => m.role === 'rollout_worker').length;
    const step = last('step_seconds');
    // A step that sampled nothing anew has no speed.
    const speed = Q.columns.tokens_per_second?.findLast((value) => value !== null);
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
    else if (speed) list.push(tile(Q.number(speed), 'tokens per second'));
    if (Q.samples && step !== null) list.push(tile(step < 60 ? Q.round(step, 1) + ' s' : time(step), 'per step'));
    if (isLive()) {
      list.push(tile(String(workers), workers === 1 ? 'rollout worker' : 'rollout workers'));
      list.push(timeTile(s));
    }
    Q.fill($('tiles'), ...list);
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
      Q.fill(box.children[0], heading(run[id]));
      Q.fill(box.children[1], finding || line, ...(finding ? [h('small', null, 'Evidence: ' + evidence), ...(prompt ? [h('small', null, 'Prompt: ' + prompt)] : []), ...(other ? [h('small', null, 'Other questions: ' + other)] : []), h('small', null, 'Next: ' + next)] : []));
    }
    const v = run.verdict, headline = ['starting', 'healthy'].includes(v.level) ? run.outcome : v;
    const remarks = v.reasons.slice(1).map((r) => r.text);
    if (run.drift_caveat) remarks.push('Stable training can still lose accuracy. The check for drift says: ' + run.drift_caveat + '.');
    if (run.suspect_settings.length) remarks.push('Settings to look at: ' + run.suspect_settings.join(', ') + '.');
    Q.fill($('reasons'), ...remarks.map((text) => h('li', null, text)));
    document.title = heading(headline) + ' · ' + run.committed + '/' + run.steps + ' · Quorum';
  }

  // The coordinator puts ids between backticks.
  const withCode = (text) => text.split('`').map((part, i) => (i % 2 ? h('code', null, part) : part));

  function showNotice(id, text) {
    $(id).hidden = !text;
    Q.fill($(id), ...withCode(text));
  }

  function describeRewind() {
    const { rewoundFrom } = Q.runs[0];
    if (!(Q.columns.step.length < rewoundFrom)) return '';
    return 'The run was rewound from step ' + rewoundFrom + '. The steps that it discarded are no longer shown.';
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
    for (const m of run.status?.lost_members || []) seen.set(m.id, { ...m, state: 'lost', at: now - 1000 * (m.lost_seconds_ago + since()) });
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
    Q.fill($('fleet').tBodies[0], ...members.map((member) => fleetRow(member, now)));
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
    Q.fill($('table'),
      h('thead', null, h('tr', null, h('th', null, 'Step'), ...headings.map((t) => h('th', { class: 'n' }, t)))),
      h('tbody', null, ...versions.map(row)));
  }

  function show() {
    state = Q.findState();
    Q.live = run.live;
    Q.fill($('link'), state.label);
    Q.fill($('subject'), run.model + ' · ' + (run.method ? run.method + ' · learning rate ' + Number(run.learning_rate.toPrecision(3)).toExponential() : 'answering questions'));
    Q.fill($('run'), 'run ' + run.run_id + ' · ' + run.run_dir);
    showNotice('state', state.notice);
    showNotice('rewound', describeRewind());
    showNotice('note', [run.halted || (run.drift_advice && 'The model has drifted, and ' + run.drift_advice), run.note].filter(Boolean).join(' '));
    verdict(); tiles(); waiting(); fleet(); accuracy();
    Q.fill($('config'), run.config_toml || '');
    Q.fill($('foot'), 'Quorum ' + run.quorum_version + ' · configuration ' + run.config_digest + ' · weights ' + (run.weights_sha256 || 'not published yet') + (run.extended_from && run.extended_from.length ? ' · extended after step ' + run.extended_from.join(', ') : ''));
  }

  // Voters are weighed before the first step, so there is nothing new to ask for after it.
  let stepsAtVoters = null;
  async function voters() {
    const steps = Q.columns.step.length;
    if (stepsAtVoters > 0 || stepsAtVoters === steps) return;
    await Q.voters();
    stepsAtVoters = steps;
  }

  // Fetches what the overview does not hold.
  async function loadRest() {
    const overview = run;
    try {
      await Q.loadCurves(Q.runs[0], overview);
      Q.offerChanges(overview.answer_sets, [overview.status?.epoch, Q.runs[0].rewinds].join());
      show();
      await Q.loadOtherRuns(overview);
    } finally {
      Q.drawLoaded();
    }
    await voters();
  }

  // One round at a time. What a round misses, or fails to fetch, is fetched after the next overview.
  let isLoading = false;
  async function takeNews(overview) {
    run = overview;
    show();
    if (isLoading) return;
    isLoading = true;
    await loadRest().catch(() => {});
    isLoading = false;
  }

  // In a report there is no server to ask.
  function embeddedCsv() {
    const steps = window.QUORUM_REPORT.answers.steps.columns;
    const columns = Object.entries(steps).filter(([key]) => key !== 'step');
    const line = (step, i) => [step, ...columns.map(([, c]) => (c[i] === null ? '' : c[i]))].join(',');
    const text = ['step,' + columns.map(([key]) => key).join(','), ...steps.step.map(line)].join('\n') + '\n';
    $('csv').href = 'data:text/csv,' + encodeURIComponent(text);
    $('csv').download = run.run_id + '-steps.csv';
  }

  async function begin() {
    run = await Q.connect();
    if (Q.isReport) {
      $('filters').hidden = true;
      $('change-filters').querySelector('[value=all]').remove();
    }
    $('csv').href = Q.root + 'steps.csv';
    // Self-training and supervised runs sample nothing in their steps. Self-training has its teacher's votes.
    Q.samples = !/^kind = "(imitation|sft)"$/m.test(run.config_toml);
    Q.votes = !/^kind = "sft"$/m.test(run.config_toml);
    Q.regularised = !/^beta = 0(\.0)?$/m.test(run.config_toml) || /^kind = "distillation"$/m.test(run.config_toml);
    $('filters').elements.preset.parentElement.hidden = !Q.samples;
    $('browsing').textContent = Q.samples ? 'Groups' : 'What was trained on';
    Q.looking($('looking'));
    show();
    await loadRest();
    performance.mark('drawn');
    if (Q.isReport) embeddedCsv();
    const named = Q.restore();
    await Q.list();
    const group = document.querySelector('#list .group');
    if (named) {
      await Q.open(...named);
      $('browser').scrollIntoView();
    } else if (group && (Q.isReport || !matchMedia('(max-width: 760px)').matches)) await Q.open(...group.dataset.at.split('/'), true);
    performance.mark('ready');
    if (!Q.isReport) Q.follow({ onNews: takeNews, onTick: show });
  }

  $('theme').addEventListener('click', () => {
    const dark = getComputedStyle(document.documentElement).getPropertyValue('--bg').trim() === '#12151a';
    document.documentElement.dataset.theme = dark ? 'light' : 'dark';
    try { localStorage.setItem('theme', document.documentElement.dataset.theme); } catch (_) { /* a private window */ }
    Q.curves(true);
  });
  try { const theme = localStorage.getItem('theme'); if (theme) document.documentElement.dataset.theme = theme; } catch (_) { /* a private window */ }
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => Q.curves(true));
  begin().catch((error) => showNotice('state', error.message));
}
