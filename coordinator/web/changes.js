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

  // What can be listed: each choice has a `name`, the `route` of its changes, the `run` that has its images, and a
  // `revision` that changes with the answers behind that route.
  const choices = { own: [], others: [] };
  // Whether the user has chosen other answers than the most telling ones.
  let isPinned = false;
  // The choice that was asked for last.
  let shown = null;
  // The chosen one of the commonest changes, with its `index`.
  let pattern = null;
  let offset = 0;
  const requests = Q.orderRequests();

  const listChoices = () => [...choices.others, ...choices.own];
  const findChoice = () => listChoices().find((choice) => choice.route === form.elements.set.value);
  const quote = (answer) => (answer === null ? 'no answer' : '“' + answer + '”');

  // A report has all changed rows, and no server to select among them.
  function selectEmbedded(all, show) {
    const ofEffect = all.rows.filter((row) => show === 'changed' || row.effect === show);
    const selectPattern = (index) => ofEffect.filter((row) => row.pattern === index);
    const commonest = all.commonest.map((change, index) => ({ ...change, matching: selectPattern(index).length }));
    const rows = pattern ? selectPattern(pattern.index) : ofEffect;
    return { ...all, commonest, matching: rows.length, rows: rows.slice(offset, offset + PAGE) };
  }

  async function fetchPage(choice) {
    const show = choice.isStart ? 'all' : form.elements.show.value;
    if (Q.isReport) return selectEmbedded(await Q.api('changes'), show);
    const query = new URLSearchParams({ show, offset, limit: PAGE });
    if (pattern) query.set('pattern', pattern.index);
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

  function makePatternButton({ field, before, after, matching }, index) {
    const isChosen = pattern?.index === index;
    const toggle = async () => {
      pattern = isChosen ? null : { field, before, after, index };
      await showPage(0);
      $('commonest').children[index]?.focus();
    };
    const text = (field ? field + ': ' : '') + quote(before) + ' to ' + quote(after) + ' (' + matching + ')';
    return h('button', { type: 'button', hidden: !matching && !isChosen, 'aria-pressed': String(isChosen), title: text, onclick: toggle }, text);
  }

  // The chosen change has another place among the commonest of other answers, or none.
  function relocatePattern(commonest) {
    const index = commonest.findIndex((change) => ['field', 'before', 'after'].every((key) => change[key] === pattern[key]));
    return index < 0 ? null : { ...pattern, index };
  }

  function describeMatches({ matching }, choice) {
    if (choice.isStart || (form.elements.show.value === 'changed' && !pattern)) return '';
    return (matching === 1 ? '1 answer matches' : matching + ' answers match') + ' the filter. In all, ';
  }

  function makeCards(page, choice) {
    if (page.rows.length) return page.rows.map((change) => makeCard(change, choice, page.is_by_reward));
    return [h('p', { class: 'quiet' }, page.changed ? 'No answer matches the filter.' : 'No answer has changed.')];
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
    const isNewest = requests.begin();
    shown = choice;
    offset = from;
    try {
      const page = await fetchPage(choice);
      if (!isNewest()) return;
      const askedIndex = pattern?.index;
      pattern &&= relocatePattern(page.commonest);
      if (pattern?.index !== askedIndex) {
        await showPage(0);
        return;
      }
      $('change-counts').textContent = describeMatches(page, choice) + describeCounts(page, choice);
      form.elements.show.disabled = Boolean(choice.isStart);
      $('commonest').replaceChildren(...page.commonest.map(makePatternButton));
      $('change-list').replaceChildren(...makeCards(page, choice));
      for (const option of form.elements.show.options) {
        const rewardEffect = REWARD_EFFECTS[option.value];
        if (rewardEffect) option.textContent = page.is_by_reward ? 'rows with a ' + rewardEffect : option.value + ' rows';
      }
      Q.showPager($('change-pager'), { offset, size: PAGE, matching: page.matching }, showPage);
      performance.mark('changes');
    } catch (error) {
      if (isNewest()) $('change-counts').textContent = error.message;
    }
  }

  // The list follows the most telling choice, whatever its filter, unless a later page or a response is open.
  function updateChoices() {
    const all = listChoices();
    const select = form.elements.set;
    $('changes').hidden = !all.length;
    Q.fill(select, ...all.map(({ name, route }) => h('option', { value: route }, name)));
    const same = all.find(({ route }) => route === shown?.route);
    isPinned &&= Boolean(same);
    const isBeingRead = offset > 0 || Boolean($('change-list').querySelector('details[open]'));
    const choice = ((isPinned || isBeingRead) && same) || all[0];
    if (!choice) return;
    if (select.value !== choice.route) select.value = choice.route;
    if (choice !== same || choice.revision !== shown.revision) showPage(0);
  }

  Q.offerChanges = (sets, revision) => {
    choices.own = sets.map(({ origin, step }) => ({
      name: (step ? 'step ' + step : 'the start model') + ', on ' + ORIGINS[origin],
      route: 'changes?origin=' + origin + '&step=' + step + '&',
      run: '',
      titles: ['Start', 'Step ' + step],
      isStart: step === 0,
      revision,
    }));
    updateChoices();
  };

  // `others` are the runs that share rows with the first, each with its `index`, `name` and `difference`.
  Q.offerChangesBetweenRuns = (first, others) => {
    choices.others = others.map(({ index, name, difference }) => ({
      name: name + ' against ' + first,
      route: 'comparison/' + index + '/changes?',
      run: Q.findRunPath(index),
      titles: [first, name].map(Q.shortenName),
      revision: JSON.stringify(difference),
    }));
    updateChoices();
  };

  form.addEventListener('change', (event) => {
    if (event.target.name === 'set') isPinned = event.target.selectedIndex > 0;
    pattern = null;
    showPage(0);
  });
}
