'use strict';
// The curves: one small chart a figure, drawn by uPlot, their cursors and zoom tied together; of several runs one over
// the other.
const Q = window.Q = {};

Q.h = (tag, attributes, ...children) => {
  const element = document.createElement(tag);
  for (const [key, value] of Object.entries(attributes || {})) {
    if (value === null || value === undefined || value === false) continue;
    if (key === 'onclick') element.addEventListener('click', value);
    else if (key === 'style') for (const [k, v] of Object.entries(value)) element.style.setProperty(k, v);
    else element.setAttribute(key, value === true ? '' : value);
  }
  element.append(...children.filter((c) => c !== null && c !== undefined));
  return element;
};

// Replaces the children of `box` only if they differ, so that selected text stays selected.
Q.fill = (box, ...children) => {
  const filled = box.cloneNode(false);
  filled.append(...children);
  if (!filled.isEqualNode(box)) box.replaceChildren(...filled.childNodes);
};

// Fills a pair of buttons that turn the pages of a list. `turnTo` gets the offset of the wanted page.
Q.showPager = (pager, { offset, size, matching }, turnTo) => {
  const [previous, place, next] = pager.children;
  pager.hidden = matching <= size && offset === 0;
  place.textContent = (offset + 1) + '–' + Math.min(offset + size, matching) + ' of ' + matching;
  previous.disabled = offset === 0;
  next.disabled = offset + size >= matching;
  previous.onclick = () => turnTo(Math.max(offset - size, 0));
  next.onclick = () => turnTo(offset + size);
};

// Like `toFixed`, but an exact tie goes to the even digit, as in the texts that the server writes.
Q.round = (value, digits) => {
  const FURTHER = 40;
  const exact = value.toFixed(digits + FURTHER);
  const cut = exact.slice(0, -FURTHER).replace(/\.$/, '');
  return /^50*$/.test(exact.slice(-FURTHER)) && /[02468]$/.test(cut) ? cut : value.toFixed(digits);
};
Q.number = (v) => {
  if (v === null || v === undefined || !Number.isFinite(v)) return '–';
  const a = Math.abs(v);
  if (a >= 10000) return Math.round(v / 100) / 10 + 'k';
  if (a >= 100) return Q.round(v, 0);
  if (a >= 10) return Q.round(v, 1);
  if (a >= 0.01 || a === 0) return Q.round(v, a === 0 ? 0 : 3);
  return v.toExponential(1);
};
Q.percent = (v, digits = 1) => (v === null || v === undefined ? '–' : Q.round(100 * v, digits) + '\u00a0%');
Q.time = (s) => {
  if (!Number.isFinite(s)) return '–';
  s = Math.max(0, Math.round(s));
  const hours = Math.floor(s / 3600), minutes = Math.floor(s / 60) % 60;
  return hours ? hours + ' h ' + minutes + ' min' : minutes ? minutes + ' min ' + (s % 60) + ' s' : s + ' s';
};

const ratio = { range: (_, lo, hi) => [Math.max(0, Math.floor((lo - 0.02) * 20) / 20), Math.min(1, Math.ceil((hi + 0.02) * 20) / 20)] };
// [title, [[column, label]…], what it shows and what is good, scale, hint shown when there is nothing]
const CHARTS = [
  ['Reward', [['reward_mean', 'mean']], 'Mean reward in a step. It measures how much the model agrees with itself, not accuracy. Near 1 with few distinct answers, little is left to learn. In self-training, it is the share of rows whose pseudo-label is trained on.', ratio],
  ['Reward by part', 'reward_by_part/', 'Mean of each reward function, and of each named part that it returns, before any weight.'],
  ['Accuracy on the training questions', [['pseudo_label_accuracy', 'pseudo-labels'], ['response_accuracy', 'responses']], 'Share of a step’s pseudo-labels, and of all its responses, that match the data’s labels. A run without labels in its reward only reports this, and never learns from it.', ratio],
  ['Vote agreement', [['agreement_mean', 'agreement'], ['answered_ratio', 'answered']], 'Share of a group that gives the majority answer, and share of responses with an extractable answer. A slow rise is sharpening; a sudden rise towards 1 is collapse. Agreement also jumps when a teacher relabels. If few responses have an answer, check the requested format and the length limit.', ratio],
  ['Agreement by field', 'agreement_by_field/', 'Share of a group that gives a field’s majority value. A field that stays low is one that the model cannot read.', ratio],
  ['Held-out accuracy', 'evaluations', 'Accuracy on the test questions, whose labels training never sees. This is the metric to trust. Greedy is the single best answer; vote is the majority of several samples.', ratio, 'no evaluation yet'],
  ['Held-out reward', 'rewards', 'The mean score that the reward functions give the responses to the test questions.'],
  ['Drift', 'drift', 'Share of the start model’s clear answers that the policy no longer gives. It needs no labels. From 20 %, unless the answers are few, the model has probably become worse. A low share does not show a gain.', ratio],
  ['Held-out accuracy by set', 'sets', 'Greedy accuracy on each test set.', ratio],
  ['Loss', [['loss', 'total'], ['held_out_loss', 'held out'], ['policy_loss', 'policy'], ['kl_loss', 'KL part']], 'The training loss. In policy optimisation it hovers around 0 and says little about progress, but jumps and steady drift are worth a look.'],
  ['KL to the initial model', [['kl', 'nats per token']], 'KL divergence from the initial model. It should grow slowly; if it rises steeply, lower the learning rate or raise objective.beta. With distillation, it is the divergence from the teacher and should fall.'],
  ['Entropy', [['vote_entropy_mean', 'of votes, nats'], ['entropy_sampled', 'of tokens, nats']], 'Entropy of the votes and of the next token. Both fall as the model sharpens; at 0 no training signal is left.'],
  ['Distinct answers', [['distinct_answers_mean', 'per group']], 'Distinct answers per group. At 1 every group is unanimous, and without a teacher all advantages are zero.'],
  ['Most frequent answer', [['common_answer_ratio', 'share of groups that vote for it']], 'Share of groups that vote for the most common answer. Near 1, the model has collapsed to the same answer for every question.', ratio],
  ['Response length', [['response_length_mean', 'mean, tokens']], 'Mean length of the responses. A steady fall can be a shortcut (answers without reasoning), a rise to the limit rambling.'],
  ['Truncated', [['truncated_ratio', 'share truncated']], 'Share of responses truncated at rollout.max_new_tokens. Most have no answer, so more than a few per cent means that the limit is too low.', ratio],
  ['Share of groups', [['share_used', 'used'], ['share_zero_variance', 'unanimous'], ['share_dropped', 'dropped']], 'Used groups have non-zero advantage. Unanimous groups give no signal, except in self-training. Dropped groups had a tie, too few answers, or agreement outside the band.', ratio],
  ['Learning rate', [['learning_rate', 'rate']], 'The scheduled learning rate: warm-up, then constant or decaying.'],
  ['Gradient norm', [['grad_norm', 'before clipping']], 'Gradient norm before clipping to optim.grad_clip. Steady growth is a sign of instability.'],
  ['Clip fraction', [['clip_high', 'above'], ['clip_low', 'below']], 'Share of tokens whose probability moved beyond the clip range within the step, so that they give no more gradient. Usually below a few per cent; 0 where a step makes one update.'],
  ['Speed', [['tokens_per_second', 'tok/s of the step'], ['learner_tokens_per_second', 'trained tok/s']], 'Response tokens divided by the whole step time, and trained tokens per second of learner time.'],
  ['Step time', [['step_seconds', 'total, s'], ['sample_seconds', 'sampling'], ['wait_seconds', 'waiting'], ['train_seconds', 'training']], 'Sampling + waiting + training = total. Waiting is the time before a worker starts, while weights are transferred or no worker is connected. More workers shorten only sampling.'],
];
Q.keys = ['reward_mean', 'distinct_answers_mean', 'agreement_mean', 'answered_ratio', 'kl', 'vote_entropy_mean', 'entropy_sampled', 'response_length_mean', 'votes_used',
  'votes_zero_variance', 'votes_no_majority', 'votes_below_threshold', 'votes_above_band', 'votes_tie', 'grad_norm', 'tokens_per_second',
  'learner_tokens_per_second', 'step_seconds', 'sample_seconds', 'wait_seconds', 'train_seconds', 'run_seconds', 'loss', 'policy_loss', 'kl_loss',
  'learning_rate', 'clip_high', 'clip_low', 'truncated_ratio', 'common_answer_ratio', 'samples', 'agreement_by_field', 'reward_by_part',
  'pseudo_label_accuracy', 'response_accuracy', 'held_out_loss'];
// A series that is a prefix stands for a column for each field of a schema, or for each part of a reward.
const family = (run, prefix) => Object.keys(run.columns).filter((key) => key.startsWith(prefix)).map((key) => [key, key.slice(prefix.length)]);
const isEvaluated = (series) => ['evaluations', 'rewards', 'sets', 'drift'].includes(series);
// The charts that are hidden in a run that has nothing for them.
const OPTIONAL = ['Drift', 'Reward by part', 'Accuracy on the training questions', 'Agreement by field', 'Held-out reward', 'Held-out accuracy by set'];
// What a run without rollouts shows of them.
const WITHOUT_ROLLOUTS = ['Drift', 'Held-out accuracy', 'Held-out accuracy by set', 'Loss', 'Learning rate', 'Gradient norm', 'Step time'];
const OF_VOTES = ['Reward', 'Accuracy on the training questions', 'Vote agreement', 'Agreement by field'];
const ONLY_OF_ROLLOUTS = ['policy_loss', 'kl_loss', 'sample_seconds', 'wait_seconds', 'train_seconds'];

// The runs shown, the first of them the page's own; `path` leads to its part of the API.
Q.makeRun = (path) => ({ name: '', path, columns: { step: [] }, evaluations: {}, rewinds: 0 });
Q.runs = [Q.makeRun('')];
Q.columns = Q.runs[0].columns;
// How the curves are looked at.
const view = { smooth: 0, time: false, zoom: null };

// Adds the steps in an answer of /api/v1/steps that a run does not have yet.
function addSteps(run, answer) {
  const c = run.columns, had = c.step.length, more = answer.columns;
  const known = more.step.filter((step) => step <= had).length;
  for (const key of new Set([...Object.keys(c), ...Object.keys(more)])) {
    const column = c[key] || (c[key] = new Array(had).fill(null));
    for (let i = known; i < answer.count; i++) column.push(more[key] ? more[key][i] : null);
  }
  const n = c.step.length;
  const dropped = ['votes_no_majority', 'votes_below_threshold', 'votes_above_band', 'votes_tie'];
  for (const key of ['share_used', 'share_zero_variance', 'share_dropped']) c[key] = c[key] || [];
  for (let i = had; i < n; i++) {
    // After a resume, all of a step's responses may come from the ledger.
    if (c.tokens_per_second?.[i] === 0) c.tokens_per_second[i] = null;
    const get = (key) => (c[key] && c[key][i]) || 0;
    const used = get('votes_used'), flat = get('votes_zero_variance'), lost = dropped.reduce((s, k) => s + get(k), 0);
    const all = used + flat + lost;
    c.share_used[i] = all ? used / all : null;
    c.share_zero_variance[i] = all ? flat / all : null;
    c.share_dropped[i] = all ? lost / all : null;
  }
}

// All figures of a step, as text. Its timings tell it from a step of the same number that was trained again.
const identifyStep = ({ columns }, index) => JSON.stringify(Object.entries(columns).map(([key, column]) => [key, column.at(index) ?? null]).filter(([, value]) => value !== null));

// Fetches a run's new steps, and its last known one again. If that is gone or differs, the run was rewound.
async function loadSteps(run) {
  const fetchFrom = (step) => Q.api(run.path + 'steps?from=' + step + '&keys=' + Q.keys.join(','));
  const had = run.columns.step.length;
  let answer = await fetchFrom(Math.max(had, 1));
  const isRewound = had > 0 && identifyStep(answer, 0) !== run.newestStep;
  if (isRewound) {
    answer = await fetchFrom(1);
    for (const key of Object.keys(run.columns)) delete run.columns[key];
    run.columns.step = [];
    run.rewoundFrom = had;
    run.rewinds++;
  }
  addSteps(run, answer);
  run.newestStep = identifyStep(answer, -1);
  return isRewound;
}

// Whether data has been loaded that the charts do not show yet.
let isUndrawn = false;

// Brings a run's curves and its listed groups up to its `overview`.
Q.loadCurves = async (run, overview) => {
  const progress = [overview.committed, overview.weights_sha256, overview.status?.epoch, overview.status?.rewinds].join();
  const hasMoved = progress !== run.progress;
  const isRewound = hasMoved && await loadSteps(run);
  run.progress = progress;
  const evaluations = overview.evaluations || {};
  isUndrawn ||= hasMoved || JSON.stringify([evaluations, overview.drift_checks]) !== JSON.stringify([run.evaluations, run.driftChecks]);
  run.evaluations = evaluations;
  run.driftChecks = overview.drift_checks;
  if (hasMoved) await Q.refreshGroups(run.path, isRewound);
};

Q.drawLoaded = () => {
  if (isUndrawn) Q.curves();
  isUndrawn = false;
};

const ink = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
const COLOURS = 6;
const colour = (i) => ink('--c' + ((i % COLOURS) + 1));
// Each colour is used twice, the second time for a dashed line.
Q.MOST_CURVES = 2 * COLOURS;
const isDashed = (i) => i >= COLOURS;
// An entry of a legend, with the colour of curve `i`.
Q.makeKey = (i, text, title) => Q.h('i', { class: isDashed(i) ? 'dashed' : null, title, style: { '--k': 'var(--c' + ((i % COLOURS) + 1) + ')' } }, text);

// Weighted mean of a value and those before it, corrected for the start; weights fall by `view.smooth` a step.
function smooth(column) {
  let sum = 0, weight = 0;
  return column.map((v) => {
    if (v === null) return null;
    sum = view.smooth * sum + (1 - view.smooth) * v;
    weight = view.smooth * weight + (1 - view.smooth);
    return sum / weight;
  });
}

// Seconds of the run at the end of each step; where a step has none, those before it.
const seconds = (run) => { let at = 0; return (run.columns.run_seconds || run.columns.step.map(() => null)).map((s) => (at = Math.max(at, s || 0))); };

// [x, [[label, values]…]] of one run. Steps are counted from 1; version v is the policy after v steps.
function curves(run, series) {
  const at = view.time ? seconds(run) : null;
  if (series === 'drift') {
    const checks = run.driftChecks || [];
    const x = checks.map((check) => (at ? at[check.step - 1] || 0 : check.step));
    const lost = checks.map((check) => (check.compared ? check.lost / check.compared : null));
    return [[0, ...x], checks.length ? [['clear answers lost', [0, ...lost]]] : []];
  }
  if (isEvaluated(series)) {
    const versions = Object.keys(run.evaluations).map(Number).sort((a, b) => a - b);
    const get = (key) => versions.map((v) => run.evaluations[v][key]);
    const x = at ? versions.map((v) => (v ? at[v - 1] || 0 : 0)) : versions;
    if (series === 'rewards') {
      const line = (label, key) => [label, get('reward').map((reward) => reward?.[key] ?? null)];
      return [x, get('reward').some(Boolean) ? [line('greedy', 'greedy'), line('mean of samples', 'mean')] : []];
    }
    if (series === 'sets') {
      const names = (run.evaluations[versions[0]]?.sets || []).map((set) => set.name);
      return [x, names.map((name) => [name, get('sets').map((sets) => sets?.find((set) => set.name === name)?.greedy ?? null)])];
    }
    return [x, versions.length ? [['greedy', get('greedy')], ['mean of samples', get('mean')], ['vote', get('vote')]] : []];
  }
  const applies = (key) => (Q.samples ? Q.regularised || key !== 'kl_loss' : !ONLY_OF_ROLLOUTS.includes(key));
  const there = (typeof series === 'string' ? family(run, series) : series).filter(([key]) => applies(key) && (run.columns[key] || []).some((v) => v !== null));
  return [at || run.columns.step, there.map(([key, label]) => [label, run.columns[key]])];
}

// What a chart draws: [[x, values…], [{ label, stroke, faint }…]]. Of several runs the first figure of each.
function data(series) {
  const tables = [], lines = [], several = Q.runs.length > 1;
  Q.runs.forEach((run, r) => {
    const [x, found] = curves(run, series), own = several ? found.slice(0, 1) : found;
    if (!own.length || !x.length) return;
    const table = [x];
    own.forEach(([label, values], i) => {
      const k = several ? r : i, smoothed = view.smooth > 0 && !isEvaluated(series);
      const name = several ? run.name : label;
      if (smoothed) { table.push(values); lines.push({ label: name, k, faint: true }); }
      table.push(smoothed ? smooth(values) : values);
      lines.push({ label: name, k });
    });
    tables.push(table);
  });
  // Time can stand still over a resume: what is joined must rise.
  if (tables.length > 1) return [uPlot.join(tables), lines];
  return [tables[0] || [[]], lines];
}

const drawn = [];

// The names of runs often differ only at their ends.
Q.shortenName = (name) => (name.length > 24 ? name.slice(0, 9) + '…' + name.slice(-14) : name);

// A curve's value at the cursor. Without a cursor, its newest value, and where that is if later steps have none.
function describeValue(x, column, cursor) {
  // Where runs are joined, a run is `undefined` at the places of the others, and null where it has no value.
  const place = column.findLastIndex((value, i) => value !== undefined && (cursor === null || i <= cursor));
  const older = cursor === null && column[place] === null ? column.findLastIndex(Number.isFinite) : -1;
  if (older < 0) return Q.number(column[place]);
  return Q.number(column[older]) + ' at ' + (view.time ? Q.time(x[older]) : 'step ' + x[older]);
}

function legend(card, values, lines, cursor) {
  card.querySelector('.legend').replaceChildren(...lines.flatMap(({ label, k, faint }, i) => {
    if (faint) return [];
    const name = Q.runs.length > 1 ? Q.shortenName(label) : label;
    return [Q.makeKey(k, name + ' ' + describeValue(values[0], values[i + 1], cursor), label)];
  }));
}

// Zooms all charts to [from, to] of their common axis; null = everything.
Q.zoom = (range) => {
  view.zoom = range;
  const button = document.getElementById('unzoom');
  if (button) button.hidden = !range;
  drawn.forEach((plot) => { if (plot) plot.setData(plot.data); });
};

const span = (u) => (view.zoom && view.zoom[1] > view.zoom[0] ? view.zoom : [Math.min(...(u.data[0].length ? [u.data[0][0]] : [0])), u.data[0].at(-1) || 1]);

function draw(card, series, scale, hint) {
  const [values, lines] = data(series);
  const body = card.querySelector('.plot');
  if (!lines.length || values[0].length < 1) {
    card.querySelector('.legend').replaceChildren();
    body.replaceChildren(Q.h('div', { class: 'none' }, hint || (Q.live ? 'starts with the first step' : 'not recorded in this run')));
    return null;
  }
  const few = values[0].length < 60;
  const axis = { stroke: ink('--quiet'), grid: { stroke: ink('--line'), width: 1 }, ticks: { show: false }, font: '11px system-ui, sans-serif' };
  const longest = () => Math.max(1, ...Q.runs.map((run) => (view.time ? seconds(run).at(-1) || 0 : run.columns.step.length)));
  const range = (u) => (isEvaluated(series) && !view.zoom ? [0, longest()] : span(u));
  const short = (ticks) => ticks.map((v) => (v === null ? '' : Q.number(v).replace(/\.0+$|(\.\d*[1-9])0+$/, '$1')));
  const options = {
    width: Math.max(200, body.clientWidth), height: 150, padding: [8, 14, 0, 0], legend: { show: false },
    cursor: { sync: { key: 'steps' }, points: { size: 6 }, y: false, drag: { x: true, y: false, setScale: false }, bind: { dblclick: () => () => { Q.zoom(null); return null; } } },
    scales: { x: { time: false, range }, y: scale || { range: (u, min, max) => (min === max ? [min || 0, (min || 0) + (min || 1)] : uPlot.rangeNum(min, max, 0.1, true)) } },
    axes: [
      { ...axis, size: 26, space: 60, ...(view.time ? { incrs: [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14400, 21600, 43200, 86400, 172800, 864000], values: (_, ticks) => ticks.map((t) => (longest() > 7200 ? Q.number(t / 3600) + ' h' : longest() > 180 ? Q.number(t / 60) + ' min' : t + ' s').replace(/\.0+ /, ' ')) } : { incrs: [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10000] }) },
      { ...axis, size: 44, space: 34, values: (_, ticks) => short(ticks) }],
    series: [{}, ...lines.map((line) => ({ label: line.label, stroke: colour(line.k) + (line.faint ? '45' : ''), width: line.faint ? 1 : 1.6, dash: isDashed(line.k) ? [6, 4] : [], spanGaps: true, points: { show: few && !line.faint, size: 4, fill: colour(line.k) } }))],
    hooks: {
      setCursor: [(u) => legend(card, u.data, lines, u.cursor.idx === undefined ? null : u.cursor.idx)],
      setSelect: [(u) => {
        if (u.select.width < 4) return;
        const to = [u.posToVal(u.select.left, 'x'), u.posToVal(u.select.left + u.select.width, 'x')];
        u.setSelect({ left: 0, width: 0, top: 0, height: 0 }, false);
        Q.zoom(to);
      }],
    },
  };
  body.replaceChildren();
  legend(card, values, lines, null);
  return new uPlot(options, values, body);
}

function card([title, , why]) {
  const text = Q.h('p', { class: 'why', hidden: true }, why);
  const ask = Q.h('button', { type: 'button', title: why, 'aria-label': 'what ' + title + ' shows', 'aria-expanded': 'false', onclick: () => { text.hidden = !text.hidden; ask.setAttribute('aria-expanded', String(!text.hidden)); } }, '?');
  return Q.h('div', { class: 'chart' }, Q.h('h3', null, title, ask), text, Q.h('div', { class: 'legend' }), Q.h('div', { class: 'plot' }));
}

// Draws all charts, or brings new data into them.
Q.curves = (again) => {
  const root = document.getElementById('curves');
  if (!root.children.length) root.append(...CHARTS.map(card));
  CHARTS.forEach(([title, series, , scale, hint], i) => {
    const isOff = series === 'evaluations' ? !Q.live && Q.runs.every((run) => !Object.keys(run.evaluations).length) : title.startsWith('KL') && !Q.regularised;
    const isEmpty = OPTIONAL.includes(title) && Q.runs.every((run) => !curves(run, series)[1].length);
    const applies = Q.samples || WITHOUT_ROLLOUTS.includes(title) || (Q.votes && OF_VOTES.includes(title));
    root.children[i].hidden = isOff || isEmpty || !applies;
    if (root.children[i].hidden) return;
    const [values, lines] = data(series), plot = drawn[i];
    const shape = JSON.stringify([lines, values[0].length < 60]);
    if (!again && plot?.shape === shape) {
      plot.setData(values);
      if (plot.cursor.idx === undefined || plot.cursor.idx === null) legend(root.children[i], values, lines, null);
      return;
    }
    if (plot) plot.destroy();
    drawn[i] = draw(root.children[i], series, scale, hint);
    if (drawn[i]) drawn[i].shape = shape;
  });
};

// Smoothing, axis and zoom, as they stand above the curves.
Q.looking = (form) => {
  form.addEventListener('input', () => {
    const old = view.time;
    view.smooth = Number(form.elements.smooth.value);
    view.time = form.elements.axis.value === 'time';
    form.elements.smooth.title = view.smooth ? 'decay of ' + view.smooth + ' per step' : 'off';
    if (old !== view.time) Q.zoom(null);
    Q.curves(true);
  });
  form.addEventListener('submit', (event) => event.preventDefault());
  document.getElementById('unzoom').addEventListener('click', () => Q.zoom(null));
};

addEventListener('resize', () => drawn.forEach((plot) => {
  if (plot) plot.setSize({ width: Math.max(200, plot.root.parentElement.clientWidth), height: 150 });
}));
