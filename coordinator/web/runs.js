'use strict';
// Several runs on one page: a table of their outcomes, and one of the settings in which they differ.
{
  const h = Q.h;
  const $ = (id) => document.getElementById(id);
  const points = (share) => (100 * share).toFixed(1);
  const makeHead = (titles) => h('thead', null, h('tr', null, ...titles.map((title) => h('th', null, title))));
  // On a phone, each cell stands under its title.
  const makeRow = (titles, cells) => h('tr', null, ...cells.map((cell, i) => h('td', { 'data-title': titles[i] }, cell)));

  function describeDifference(difference) {
    if (!difference) return 'no held-out rows in common';
    const { gain, reward, changes } = difference;
    if (!gain) return changes.changed + ' of ' + changes.compared + ' answers differ';
    const { change, interval } = reward || gain;
    const format = reward ? (score) => score.toFixed(3) : points;
    const figure = (change < 0 ? '' : '+') + format(change) + ' [' + interval.map(format).join(', ') + ']';
    return (reward ? 'reward ' : '') + figure + ' on ' + changes.compared + ' answers';
  }

  function listCells(run, index, name) {
    const accuracy = run.accuracy === null ? '–' : Q.percent(run.accuracy) + ' at step ' + run.measured_step;
    const outcome = h('span', null, h('b', null, Q.heading(run.outcome)), ': ' + (run.outcome.finding || run.outcome.line));
    const link = h('a', { href: '?run=' + index }, name);
    return [link, run.committed + ' of ' + run.steps, accuracy, index ? describeDifference(run.against_first) : '–', outcome];
  }

  Q.showComparison = async (names) => {
    const { runs, settings } = await Q.api('comparison');
    const titles = ['Run', 'Steps', 'Accuracy', 'Paired difference from ' + names[0], 'Outcome'];
    const rows = runs.map((run, index) => makeRow(titles, listCells(run, index, names[index])));
    $('run-table').replaceChildren(makeHead(titles), h('tbody', null, ...rows));

    const columns = ['Setting', ...names];
    const differing = settings.map(({ key, values }) => makeRow(columns, [key, ...values]));
    const none = h('tr', null, h('td', { colspan: columns.length }, 'These runs have the same settings.'));
    $('setting-table').replaceChildren(makeHead(columns), h('tbody', null, ...(differing.length ? differing : [none])));
    $('comparison').hidden = false;
    $('own-run').textContent = names[0];

    const others = runs.map((run, index) => ({ index, name: names[index] })).filter(({ index }) => runs[index].against_first);
    Q.offerChangesBetweenRuns(names[0], others);
  };
}
