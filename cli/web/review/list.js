// A list of the review's form, as a table. Only its ticked rows count; those that lost the vote begin without a tick.
'use strict';
function createList(field) {
  const { element, percent } = Page;
  const { columns, others } = field.list;
  const body = element('tbody', {});
  const summary = element('small', {});
  // Null while the list has no label, which is not the same as having no rows.
  let rows = null;

  function makeRow({ id, is_kept, share, only, cells }) {
    const tick = element('input', { type: 'checkbox', checked: is_kept, ariaLabel: 'Keep this row', title: only ? `This row is only ${only}` : `${percent(share)} of the vote has this row` });
    tick.classList.toggle('disputed', !is_kept || Boolean(only));
    const row = { id, tick, isContested: Boolean(only), addBelow: () => add(rows.indexOf(row) + 1) };
    row.cells = cells.map((voted, index) => Cell.create(columns[index], voted, { field, row, index }));
    const insert = element('button', { type: 'button', tabIndex: -1, title: 'Add a row above', ariaLabel: 'Add a row above', onclick: () => add(rows.indexOf(row)) }, '+↑');
    row.element = element('tr', {}, element('td', {}, tick), ...row.cells.map(({ control, column }) => element('td', { className: column.is_text ? 'text' : '' }, control)), element('td', {}, insert));
    row.element.addEventListener('input', ({ target }) => {
      if (target !== tick) tick.checked = true;
      update();
    });
    return row;
  }

  function update() {
    for (const { element: line, tick, cells } of rows ?? []) {
      line.classList.toggle('out', !tick.checked);
      for (const { control } of cells) control.tabIndex = tick.checked ? 0 : -1;
    }
    const kept = rows?.filter((row) => row.tick.checked).length;
    const out = rows && rows.length > kept ? `, and ${rows.length - kept} left out` : '';
    summary.textContent = rows ? `${kept} ${kept === 1 ? 'row' : 'rows'}${out}` : 'no label';
  }

  function show(next) {
    rows = next;
    body.replaceChildren(...(rows ?? []).map((row) => row.element));
    update();
  }

  function add(at) {
    const cells = columns.map(({ absent }) => ({ label: absent, readings: [], is_disputed: false }));
    const row = makeRow({ id: '', is_kept: true, share: 0, cells });
    row.isAdded = true;
    rows ??= [];
    rows.splice(at, 0, row);
    body.insertBefore(row.element, body.children[at]);
    update();
    row.cells[0].control.focus();
  }

  const isUnused = (row) => row.isAdded && row.cells.every(({ control, column }) => ['', column.absent].includes(control.value.trim()));
  const listKept = () => rows?.filter((row) => row.tick.checked && !isUnused(row)) ?? null;

  // Each of these keeps its own edits, so that looking at a voter's list loses nothing.
  const own = field.by_person || field.list.has_conflict ? [{ name: field.list.has_conflict ? 'the conflict' : 'your list', rows: field.list.rows }] : [];
  const versions = [...own, ...others, { name: 'no rows', rows: [] }];
  const describe = ({ name, rows: all }) => `${name} (${all ? all.filter((row) => row.is_kept).length : 'no list'})`;
  const source = element('select', { ariaLabel: `Whose list of ${field.name} to take` },
    ...versions.map((version, at) => Object.assign(new Option(describe(version)), { disabled: at > 0 && !version.rows })));
  let version = null;
  source.onchange = () => {
    if (version) version.edited = rows;
    version = versions[source.selectedIndex];
    show(version.edited ?? version.rows?.map(makeRow) ?? null);
  };
  source.onchange();
  // Without rows, nothing else would show that some voters gave no list.
  source.classList.toggle('disputed', !rows?.length && field.list.confidence < 1);

  // A name such as `unit_price` or `unitPrice` may wrap between its words.
  const allowBreaks = (name) => name.split(/(?<=[_.])|(?<=\p{Ll})(?=\p{Lu})/u).flatMap((word) => [word, element('wbr', {})]);
  const head = element('tr', {}, element('th', {}), ...columns.map((column) => element('th', { className: column.is_number ? 'n' : '', title: column.question }, ...allowBreaks(column.name))), element('th', {}));
  const section = element('section', { className: 'list' },
    element('p', {}, element('b', { title: field.question }, field.name), summary, element('label', {}, 'Take ', source)),
    element('div', { className: 'scroll' }, element('table', {}, element('thead', {}, head), body)),
    element('button', { type: 'button', onclick: () => add(rows?.length ?? 0) }, 'Add a row'));
  return { section, listKept, findRow: (target) => rows?.find((row) => row.element.contains(target)) };
}
