'use strict';
// The group browser: what was asked, answered, voted and rewarded.
// What is open and looked for stands in the address, so that it can be handed on.
{
  const h = Q.h, $ = (id) => document.getElementById(id);
  const OUTCOMES = {
    used: ['used', 'rewards differ, so advantages are non-zero'], zero_variance: ['unanimous', 'all samples agree: without a teacher, advantages are zero'],
    tie: ['tie', 'two answers are tied: no reward'], no_majority: ['no majority', 'too few answers'],
    below_threshold: ['low agreement', 'agreement below vote.band_low, or not among the most confident (pool.keep): dropped'], above_band: ['high agreement', 'agreement above vote.band_high: dropped'],
  };
  const colour = (i) => 'var(--c' + ((i % 6) + 1) + ')';
  const chip = (outcome) => { const [name, why] = OUTCOMES[outcome] || [outcome, '']; return h('span', { class: 'chip ' + outcome, title: why }, name); };
  // Right or wrong by the label, where the data has one. It plays no part in the rewards.
  const judged = (right) => (right === true ? h('span', { class: 'chip right', title: 'the label' }, 'right') : right === false ? h('span', { class: 'chip wrong', title: 'not the label' }, 'wrong') : null);
  const pool = (g) => g.answered + g.missing;
  const bar = (g) => h('div', { class: 'bar' }, ...g.clusters.map((c, i) => h('i', { style: { width: (100 * c.votes) / pool(g) + '%', background: colour(i) }, title: c.answer + ': ' + c.votes })));
  const plain = (text) => (text === null ? '(question not found)' : text.replaceAll('<image>', ' ').trim());
  const model = (version) => (version ? 'the model of step ' + version : 'the start model');
  const form = $('filters');
  // Step and slot of the group that is open.
  let open = null;
  const path = () => Q.findRunPath(Number(form.elements.run.value));
  // The chosen run's name, where there are several.
  const nameRun = () => (form.elements.run.length > 1 ? form.elements.run.selectedOptions[0].textContent + ' · ' : '');
  const listRequests = Q.orderRequests();
  const groupRequests = Q.orderRequests();
  const invitation = $('detail').firstElementChild;

  const item = (g) => h('button', { class: 'group', type: 'button', 'data-at': g.step + '/' + g.slot, onclick: () => Q.open(g.step, g.slot) },
    ...(Q.samples ? voted(g) : labelled(g)));
  const labelled = (g) => [h('div', { class: 'top' }, h('span', null, 'step ' + g.step), h('span', null, g.name || 'row ' + g.row), judged(g.right)),
    h('div', { class: 'q' }, h('strong', null, g.majority === null ? 'not trained on' : g.majority), ' ', h('span', { class: 'quiet' }, plain(g.question)))];
  const voted = (g) => [h('div', { class: 'top' }, h('span', null, 'step ' + g.step), chip(g.outcome), h('span', null, Q.percent(g.agreement, 0) + ' agree'), g.majority === null ? null : judged(g.right),
      g.missing ? h('span', null, g.missing + ' missing') : null, g.change !== null ? h('span', null, Q.percent(g.change, 0) + ' moved') : null),
    h('div', { class: 'q' }, plain(g.question)), bar(g)];

  // The address names run, filters and group; what is at its default is left out.
  function address() {
    const state = new URLSearchParams();
    for (const name of ['run', 'preset', 'step', 'text']) { const v = form.elements[name].value; if (v && !(name === 'run' && v === '0')) state.set(name, v); }
    if (open) state.set('group', open);
    try { history.replaceState(null, '', state.size ? '#' + state : location.pathname + location.search); } catch (_) { /* a frame without an address */ }
  }

  // Sets the filters from the address; says which group it names.
  Q.restore = () => {
    const state = new URLSearchParams(location.hash.slice(1));
    for (const name of ['run', 'preset', 'step', 'text']) form.elements[name].value = state.get(name) ?? '';
    if (form.elements.run.selectedIndex < 0) form.elements.run.selectedIndex = 0;
    const at = /^(\d+)\/(\d+)$/.exec(state.get('group') || '');
    return at ? [Number(at[1]), Number(at[2])] : null;
  };

  const PAGE = 100;
  // Null until the list has been asked for.
  let shownOffset = null;
  // Whether the list is the beginning of the newest groups, which a live run keeps up to date.
  const isListCurrent = () => !shownOffset && !form.elements.preset.value && !form.elements.text.value && $('list').scrollTop === 0;

  // Takes note that the run at `changedPath` has other steps now. After a rewind, the open group may be gone.
  Q.refreshGroups = async (changedPath, isRewound) => {
    if (shownOffset === null || changedPath !== path()) return;
    if (isRewound) {
      closeGroup();
      address();
    }
    if (isRewound || isListCurrent()) await Q.list();
  };

  Q.list = async (offset = 0) => {
    const isNewest = listRequests.begin();
    shownOffset ??= 0;
    const query = new URLSearchParams(form.elements.preset.value);
    for (const name of ['step', 'text']) if (form.elements[name].value) query.set(name, form.elements[name].value);
    if (offset) query.set('offset', offset);
    const found = $('found');
    if (!form.elements.step.validity.valid) {
      found.textContent = 'A step is a whole number from 1 on.';
      return;
    }
    try {
      const answer = await Q.api(path() + 'groups' + (query.size ? '?' + query : ''));
      if (!isNewest()) return;
      const range = answer.from >= answer.to ? 'step ' + answer.to : 'steps ' + answer.from + '–' + answer.to;
      found.textContent = answer.matching + ' of ' + answer.searched + (Q.samples ? ' groups in ' : ' rows in ') + range
        + (answer.whole ? '' : '; older steps were not searched: enter a step to see them')
        + (query.has('wrong') && !answer.matching ? '; only a training row with a label can show a wrong majority' : '');
      const focused = document.activeElement.closest('#list .group')?.dataset.at;
      $('list').replaceChildren(...answer.groups.map(item));
      if (offset !== shownOffset) $('list').scrollTop = 0;
      if (focused) ($('list').querySelector(`[data-at="${focused}"]`) ?? $('list').lastElementChild)?.focus({ preventScroll: true });
      shownOffset = offset;
      Q.showPager($('group-pager'), { offset, size: PAGE, matching: answer.matching }, Q.list);
      mark();
    } catch (error) {
      if (isNewest()) found.textContent = error.message;
    }
  };

  const mark = () => document.querySelectorAll('#list .group').forEach((b) => b.setAttribute('aria-current', b.dataset.at === open));

  const votes = (g) => {
    const rows = g.clusters.map((c, i) => [c.answer, c.votes, colour(i), c.answer === g.majority, c.right]);
    if (g.missing) rows.push(['no answer', g.missing, 'var(--quiet)', false, null]);
    return h('div', { class: 'votes' }, ...rows.flatMap(([answer, n, k, win, right]) => [
      h('span', { class: win ? 'a win' : 'a' }, answer, win ? h('span', { class: 'chip', title: 'the answer that is rewarded' }, n < g.clusters[0].votes ? 'pseudo-label' : 'majority') : null, win || right ? judged(right) : null),
      h('span', { class: 'b' }, h('i', { style: { width: (100 * n) / pool(g) + '%', background: k } })), h('span', { class: 'n' }, n + ' of ' + pool(g))]));
  };

  const fieldVote = (f) => [h('h3', null, f.name + ' ', h('span', { class: 'quiet' }, Q.percent(f.agreement) + (f.majority === null ? ', not trained on' : ''))), votes(f)];

  const taught = (t) => h('p', null, 'Teacher: ' + (t.answer === null ? 'no answer' : t.answer) + ', ' + Q.percent(t.agreement, 0) + ' of its answers; '
    + (!t.has_winner ? 'too few for a pseudo-label, so the group is dropped ' : t.imitated ? 'the model is trained on one response that gives it ' : 'responses that agree with it are rewarded '), t.right === null ? null : judged(t.right));

  const percent = (p) => Q.percent(p, p < 0.0995 ? 1 : 0);
  const table = (heads, rows) => h('div', { class: 'scroll' }, h('table', null,
    h('thead', null, h('tr', null, ...heads.map((t, i) => h('th', { class: i ? 'n' : null }, t)))),
    h('tbody', null, ...rows.map(([name, ...shares]) => h('tr', null, h('td', null, name), ...shares.map((p) => h('td', { class: 'n' }, percent(p))))))));
  const neighbour = (n) => h('figure', null, n.image ? picture(n.image) : null,
    h('figcaption', { class: 'quiet' }, (n.answer === null ? 'no answer' : n.answer) + ' · similarity ' + n.similarity.toFixed(2)));

  // A pseudo-label that was scored or chosen by the pool, with the evidence behind it.
  const pseudoLabel = (t) => h('div', { id: 'pseudo-label' }, h('h3', null, 'Pseudo-label'),
    h('p', null, h('strong', null, t.answer === null ? 'no answer' : t.answer), ' ', judged(t.right), ' ' + t.reason),
    t.voters.length ? h('p', { class: 'quiet' }, t.voters.map((answer, i) => 'voter ' + (i + 1) + ': ' + (answer === null ? 'no answer' : answer)).join(' · ')) : null,
    t.candidates ? table(['Answer', t.voters.length ? 'Fused vote' : t.scores ? 'Score' : 'Votes', 'Share of pool', 'After prior', 'With neighbours'], t.candidates.map((c) => [c.answer, c.own, c.share, c.corrected, c.confidence]))
      : t.scores ? table(['Answer', 'Score'], t.scores.answers) : null,
    t.neighbours.length ? h('p', { class: 'quiet' }, 'The most similar images, each with the teacher’s own answer:') : null,
    t.neighbours.length ? h('div', { class: 'images neighbours' }, ...t.neighbours.map(neighbour)) : null);

  const response = (r) => h('tr', null,
    h('td', { class: 'n' }, String(r.sample + 1)), h('td', null, r.answer === null ? '–' : r.answer),
    h('td', { class: r.reward > 0 ? 'n rewarded' : 'n' }, Q.number(r.reward)), h('td', { class: 'n' }, r.tokens === null ? '–' : String(r.tokens)),
    h('td', { class: 'n', title: 'sum over the response, nats' }, r.logprob === null ? '–' : r.logprob.toFixed(2)),
    h('td', { class: 'text' }, r.text === null ? '' : r.text, r.finish === 'length' ? h('span', { class: 'chip', title: 'stopped at rollout.max_new_tokens' }, 'truncated') : null,
      r.order ? h('span', { class: 'chip', title: 'the answer column has the letter of the question above' }, r.order) : null));

  const visit = (v) => h('button', { type: 'button', 'aria-current': v.step + '/' + v.slot === open, title: OUTCOMES[v.outcome] ? OUTCOMES[v.outcome][0] : v.outcome, onclick: () => Q.open(v.step, v.slot) },
    'step ' + v.step, bar(v), h('span', { class: 'quiet' }, (v.majority === null ? '–' : v.majority) + ' '), v.majority === null ? null : judged(v.right));

  const notice = (text) => h('p', { class: 'notice' }, text);
  const picture = (hash) => {
    const image = h('img', { src: Q.image(hash, path()), alt: 'image of the question' });
    image.addEventListener('load', () => image.classList.toggle('small', image.naturalWidth < 128));
    image.addEventListener('error', () => image.replaceWith(notice('image ' + hash.slice(0, 12) + '… cannot be shown')));
    return image;
  };

  function closeGroup() {
    groupRequests.dropAll();
    open = null;
    $('detail').replaceChildren(invitation);
  }

  // Shows a group; `quietly`: nobody asked for it, so the address does not name it.
  Q.open = async (step, slot, quietly) => {
    const isNewest = groupRequests.begin();
    open = step + '/' + slot;
    mark();
    if (!quietly) address();
    const pane = $('detail');
    try {
      const g = await Q.api(path() + 'groups/' + open);
      if (!isNewest()) return;
      const kept = g.responses.some((r) => r.text !== null);
      const images = g.images.map((hash, i) => h('figure', null, picture(hash), g.image_names[i] ? h('figcaption', { class: 'quiet' }, g.image_names[i]) : null));
      pane.replaceChildren(...[
        h('div', { class: 'top quiet' }, nameRun() + 'step ' + g.step + ' · prompt ' + g.slot + ' · row ' + g.row + (g.id ? ' · id ' + g.id : '') + (Q.samples ? ' · sampled by ' + model(g.version) : '') + (g.worker ? ' · ' + g.worker : '') + ' ', Q.samples ? chip(g.outcome) : null),
        g.system ? h('p', { class: 'question quiet' }, 'System: ' + g.system) : null,
        g.note ? notice(g.note) : h('p', { class: 'question' }, plain(g.question)),
        images.length ? h('div', { class: 'images' }, ...images) : null,
        g.teacher && g.teacher.reason ? pseudoLabel(g.teacher) : null,
        ...(g.fields ? g.fields.flatMap(fieldVote) : g.teacher && g.teacher.scores && g.teacher.imitated ? [] : [h('h3', null, 'Vote'), votes(g)]),
        g.teacher && !g.teacher.reason ? taught(g.teacher) : null,
        g.label === null || g.label === undefined ? null : h('p', { class: 'quiet' }, 'Label: ' + g.label + ' (a label-free run never trains on it)'),
        h('h3', null, Q.samples ? 'Responses' : 'Response'),
        Q.samples ? null : h('p', { class: 'question' }, g.responses.find((r) => r.text !== null)?.text ?? ''),
        kept ? null : h('p', { class: 'quiet' }, 'The texts of this step are no longer in the ledger; answers and rewards are.'),
        Q.samples && h('div', { class: 'scroll' }, h('table', null, h('thead', null, h('tr', null, ...['#', 'Answer', 'Reward', 'Tokens', 'Log-prob', 'Text'].map((t, i) => h('th', { class: i === 0 || (i > 1 && i < 5) ? 'n' : null }, t)))),
          h('tbody', null, ...g.responses.map(response)))),
        ...(Q.samples && g.visits.length > 1 ? [h('h3', null, 'This question in other steps'), h('div', { class: 'visits' }, ...g.visits.map(visit))] : [])].filter(Boolean));
      if (!quietly && matchMedia('(max-width: 760px)').matches) pane.scrollIntoView({ behavior: 'smooth' });
    } catch (error) {
      if (isNewest()) pane.replaceChildren(h('p', { class: 'quiet' }, error.message));
    }
  };

  let timer = null;
  form.addEventListener('input', (event) => {
    clearTimeout(timer);
    listRequests.dropAll();
    if (event.target.name === 'run') {
      closeGroup();
      $('list').replaceChildren();
    }
    timer = setTimeout(() => { address(); Q.list(); }, 200);
  });
  form.addEventListener('submit', (event) => { event.preventDefault(); Q.list(); });
  addEventListener('hashchange', () => {
    const at = Q.restore();
    closeGroup();
    Q.list();
    if (at) Q.open(...at);
  });
}
