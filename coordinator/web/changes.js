'use strict';
// The answers that changed, a page at a time: since the start model, or between two runs.
{
  const h = Q.h;
  const $ = (id) => document.getElementById(id);
  const form = $('change-filters');
  const PAGE = 24;
  const ORIGINS = { test: 'the test', comparison: 'quorum compare', drift: 'training rows' };
  const CHIPS = { fixed: 'chip right', broken: 'chip wrong', changed: 'chip' };
  // Where reward functions judge the answers, nothing says that one is right.
  const REWARD_EFFECTS = { fixed: 'higher reward', broken: 'lower reward' };

  // What can be listed: each choice has a `name`, the `route` of its changes, and the `run` that has its images.
  const choices = { own: [], others: [] };
  let isChosenByHand = false;
  let pattern = null;
  let offset = 0;
  // Counts the requests, so that a late reply never replaces a newer one.
  let requests = 0;

  const listChoices = () => [...choices.others, ...choices.own];
  const findChoice = () => listChoices().find((choice) => choice.route === form.elements.set.value);
  const quote = (answer) => (answer === null ? 'no answer' : '“' + answer + '”');

  // A report has all changed rows, and no server to select among them.
  function selectEmbedded(all, show) {
    const passes = (row) => (show === 'changed' || row.effect === show) && (pattern === null || row.pattern === pattern);
    const rows = all.rows.filter(passes);
    return { ...all, matching: rows.length, rows: rows.slice(offset, offset + PAGE) };
  }

  async function fetchPage(choice) {
    const show = choice.isStart ? 'all' : form.elements.show.value;
    if (Q.isReport) return selectEmbedded(await Q.api('changes'), show);
    const query = new URLSearchParams({ show, offset, limit: PAGE });
    if (pattern !== null) query.set('pattern', pattern);
    return Q.api(choice.route + query);
  }

  function makeAnswer(title, { answer, response }) {
    const hasMore = response !== null && response.trim() !== answer;
    const whole = hasMore ? h('details', null, h('summary', null, 'Response'), response) : null;
    return [h('dt', null, title), h('dd', null, h('b', null, answer ?? 'no answer'), whole)];
  }

  function makeImage(hash, choice) {
    const src = Q.image(hash, choice.run);
    if (!src) return null;
    const image = h('img', { src, alt: 'image of the question', loading: 'lazy' });
    image.addEventListener('error', () => image.remove());
    return image;
  }

  function makeCard(change, choice, isByReward) {
    const effect = (isByReward && REWARD_EFFECTS[change.effect]) || change.effect;
    const chip = CHIPS[change.effect] ? h('span', { class: CHIPS[change.effect] }, effect) : null;
    const name = 'row ' + change.row + (change.field ? ' · ' + change.field : '') + ' ';
    const [before, after] = choice.titles;
    const answers = [...makeAnswer(before, change.before), ...(choice.isStart ? [] : makeAnswer(after, change.after))];
    const label = change.label === null ? [] : [h('dt', null, 'Label'), h('dd', null, change.label)];
    return h('article', { class: 'change' },
      h('div', { class: 'quiet' }, name, chip),
      h('div', { class: 'pictures' }, ...change.images.map((hash) => makeImage(hash, choice))),
      h('p', { dir: 'auto' }, change.question ?? '(question not found)'),
      h('dl', null, ...answers, ...label));
  }

  function makePatternButton({ field, before, after, rows }, index) {
    const toggle = async () => {
      pattern = pattern === index ? null : index;
      await showPage(0);
      $('commonest').children[index]?.focus();
    };
    const text = (field ? field + ': ' : '') + quote(before) + ' to ' + quote(after) + ' (' + rows + ')';
    return h('button', { type: 'button', 'aria-pressed': String(pattern === index), title: text, onclick: toggle }, text);
  }

  function describeCounts({ origin, compared, changed, fixed, broken, is_graded: isGraded, is_by_reward: isByReward }, choice) {
    if (choice.isStart) return 'The start model’s ' + compared + ' answers.';
    let effects = '. Without labels, nothing says which are better.';
    if (isByReward) effects = ': ' + fixed + ' have a higher reward, and ' + broken + ' a lower.';
    else if (isGraded) effects = ': ' + fixed + ' fixed, ' + broken + ' broken.';
    const kind = origin === 'drift' ? 'clear answers to training rows' : 'held-out answers';
    return changed + ' of ' + compared + ' ' + kind + ' changed' + effects;
  }

  async function showPage(from) {
    const choice = findChoice();
    const request = ++requests;
    offset = from;
    try {
      const page = await fetchPage(choice);
      if (request !== requests) return;
      $('change-counts').textContent = describeCounts(page, choice);
      form.elements.show.disabled = Boolean(choice.isStart);
      $('commonest').replaceChildren(...page.commonest.map(makePatternButton));
      $('change-list').replaceChildren(...page.rows.map((change) => makeCard(change, choice, page.is_by_reward)));
      for (const option of form.elements.show.options) {
        const rewardEffect = REWARD_EFFECTS[option.value];
        if (rewardEffect) option.textContent = page.is_by_reward ? 'rows with a ' + rewardEffect : option.value + ' rows';
      }
      Q.showPager($('change-pager'), { offset, size: PAGE, matching: page.matching }, showPage);
      performance.mark('changes');
    } catch (error) {
      if (request === requests) $('change-counts').textContent = error.message;
    }
  }

  // Until the user has touched the list, it follows the most telling choice.
  function updateChoices() {
    const all = listChoices();
    const select = form.elements.set;
    const shown = select.value;
    $('changes').hidden = !all.length;
    if (String(all.map(({ route }) => route)) === String([...select.options].map(({ value }) => value))) return;
    select.replaceChildren(...all.map(({ name, route }) => h('option', { value: route }, name)));
    if (isChosenByHand && all.some(({ route }) => route === shown)) select.value = shown;
    if (!all.length || select.value === shown) return;
    pattern = null;
    showPage(0);
  }

  Q.offerChanges = (sets) => {
    choices.own = sets.map(({ origin, step }) => ({
      name: (step ? 'step ' + step : 'the start model') + ', on ' + ORIGINS[origin],
      route: 'changes?origin=' + origin + '&step=' + step + '&',
      run: '',
      titles: ['Start', 'Step ' + step],
      isStart: step === 0,
    }));
    updateChoices();
  };

  // `others` are the runs that share rows with the first, each with its `index` and its `name`.
  Q.offerChangesBetweenRuns = (first, others) => {
    choices.others = others.map(({ index, name }) => ({
      name: name + ' against ' + first,
      route: 'comparison/' + index + '/changes?',
      run: 'runs/' + index + '/',
      titles: [first, name],
    }));
    updateChoices();
  };

  $('changes').addEventListener('click', () => { isChosenByHand = true; });
  form.addEventListener('change', () => {
    isChosenByHand = true;
    pattern = null;
    showPage(0);
  });
}
