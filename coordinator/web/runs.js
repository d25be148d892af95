'use strict';
// Several runs on one page: a table of their outcomes, one of the settings in which they differ, and their curves.
{
  const h = Q.h;
  const $ = (id) => document.getElementById(id);
  const points = (share) => Q.round(100 * share, 1);
  const makeHead = (titles) => h('thead', null, h('tr', null, ...titles.map((title) => h('th', null, title))));
  // On a phone, each cell stands under its title.
  const makeRow = (titles, cells) => h('tr', null, ...cells.map((cell, i) => h('td', { 'data-title': titles[i] }, cell)));

  function describeDifference(difference, first, name) {
    if (!difference) return 'no held-out rows in common';
    const { gain, reward, level, changes } = difference;
    const answers = changes.compared + (changes.compared === 1 ? ' answer' : ' answers') + ' that both gave';
    if (level === 'not_measured') return changes.changed + ' of ' + answers + ' differ. Without labels, nothing says which run is better.';
    const conclusion = { improved: name + ' is better', worse: first + ' is better' }[level] ?? 'Cannot tell which is better';
    const { change, interval } = reward || gain;
    const format = reward ? (score) => Q.round(score, 3) : points;
    const figure = (change < 0 ? '' : '+') + format(change) + ' [' + interval.map(format).join(', ') + ']';
    return h('span', null, h('b', null, conclusion), ': ' + figure + (reward ? ' in reward' : ' points of accuracy') + ', on ' + answers);
  }

  function listCells(run, index, names) {
    const accuracy = run.accuracy === null ? '–' : Q.percent(run.accuracy) + ' at step ' + run.measured_step;
    const outcome = h('span', null, h('b', null, Q.heading(run.outcome)), ': ' + (run.outcome.finding || run.outcome.line));
    const link = h('a', { href: '?run=' + index }, names[index]);
    return [link, run.committed + ' of ' + run.steps, accuracy, index ? describeDifference(run.against_first, names[0], names[index]) : '–', outcome];
  }

  async function showComparison(names) {
    const { runs, settings } = await Q.api('comparison');
    const titles = ['Run', 'Steps', 'Accuracy', 'Paired difference from ' + names[0], 'Outcome'];
    const rows = runs.map((run, index) => makeRow(titles, listCells(run, index, names)));
    Q.fill($('run-table'), makeHead(titles), h('tbody', null, ...rows));

    const columns = ['Setting', ...names];
    const differing = settings.map(({ key, values }) => makeRow(columns, [key, ...values]));
    const none = h('tr', null, h('td', { colspan: columns.length }, 'These runs have the same settings.'));
    Q.fill($('setting-table'), makeHead(columns), h('tbody', null, ...(differing.length ? differing : [none])));
    $('comparison').hidden = false;

    const others = runs.map((run, index) => ({ index, name: names[index], difference: run.against_first }));
    Q.offerChangesBetweenRuns(names[0], others.filter(({ difference }) => difference));
  }

  // A run is named by its folder, or by its whole path if another folder has that name.
  function nameRuns(listed) {
    const folders = listed.map((run) => run.run_dir.replace(/\/+$/, '').split('/').at(-1));
    const isShared = (folder) => folders.indexOf(folder) !== folders.lastIndexOf(folder);
    return folders.map((folder, i) => (isShared(folder) ? listed[i].run_dir : folder) || 'run ' + (i + 1));
  }

  // The first run and the newest ones get curves. The groups of every run can be chosen.
  function addRuns(names) {
    const firstDrawn = Math.max(1, names.length - Q.MOST_CURVES + 1);
    Q.runs[0].name = names[0];
    for (let i = firstDrawn; i < names.length; i++) Q.runs.push({ ...Q.makeRun(Q.findRunPath(i)), name: names[i] });
    const leftOut = names.slice(1, firstDrawn);
    const remark = leftOut.length ? ' Not drawn, for lack of colours: ' + leftOut.join(', ') + '. The table links to their curves.' : '';
    $('runs').replaceChildren(...Q.runs.map((run, i) => Q.makeKey(i, run.name)), 'A chart of several metrics shows only its first.' + remark);
    $('runs').hidden = $('pick').hidden = false;
    $('own-run').textContent = names[0];
    $('filters').elements.run.replaceChildren(...names.map((name, i) => h('option', { value: i }, name)));
  }

  async function loadRun(index) {
    const path = Q.findRunPath(index);
    const run = Q.runs.find((drawn) => drawn.path === path);
    if (!run) {
      await Q.refreshGroups(path, false);
      return;
    }
    await Q.loadCurves(run, await Q.api(path + 'run'));
    Q.samples ||= run.columns.entropy_sampled?.some((value) => value !== null);
  }

  // The ids of the runs that the page compares, and when each was modified as far as the page shows it.
  let comparedIds = null;
  let shownTimes = [];

  // Shows the runs beside the first, and again those that have changed. A coordinator serves only its own.
  Q.loadOtherRuns = async (overview) => {
    const served = Q.isReport || Q.picked !== null || overview.live ? [] : await Q.api('runs');
    const listed = served.length > 1 ? served : [];
    const names = nameRuns(listed);
    const ids = listed.map((run) => run.run_id).join();
    if (comparedIds === null && listed.length) addRuns(names);
    comparedIds ??= ids;
    if (ids !== comparedIds) {
      location.reload();
      return;
    }

    const times = listed.map((run) => run.modified);
    const changed = [...times.keys()].filter((index) => times[index] !== shownTimes[index]);
    if (!changed.length) return;
    await showComparison(names);
    for (const index of changed) if (index > 0) await loadRun(index);
    shownTimes = times;
  };
}
