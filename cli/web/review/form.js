// With a schema, the review is a form of a document's fields, in the schema's order. Nothing is saved until it is
// confirmed.
'use strict';
// `confirm` and `undo` send those decisions.
function createForm({ request, confirm, undo }) {
  const { $, element, percent } = Page;
  const pages = createPages(request);
  // Each field with its cell or its list.
  let parts = [];
  let isEdited = false;
  // The controls of this document that have had the focus.
  const visited = new Set();
  // Those in which the person has typed or chosen something.
  const changed = new WeakSet();
  // The edited forms that were confirmed last, so that Undo brings back what was typed.
  const drafts = new Map();
  const MOST_DRAFTS = 20;
  const isTouchScreen = () => matchMedia('(pointer: coarse)').matches;

  // A draft belongs to a document with the labels that the person had given it before.
  const identify = (fields) => JSON.stringify(fields.map(({ item, by_person, cell, list }) => [item, (by_person || list?.has_conflict) && (list?.rows ?? cell?.label), cell?.readings.filter(({ place }) => place)]));

  function keepDraft() {
    if (isEdited) drafts.set(identify(parts.map(({ field }) => field)), parts);
    if (drafts.size > MOST_DRAFTS) drafts.delete(drafts.keys().next().value);
  }

  async function show(form) {
    await pages.show(form);
    const draft = drafts.get(identify(form.fields));
    drafts.delete(identify(form.fields));
    parts = draft ?? form.fields.map((field) => (field.list ? { field, list: createList(field) } : { field, cell: Cell.create(field, field.cell, { field }) }));
    $('fields').replaceChildren(...parts.map(({ field, cell, list }) => list?.section ?? makeLine(field, cell)));
    $('fields').scrollTop = 0;
    visited.clear();
    $('document').textContent = form.name;
    const disputes = listDisputed().length;
    $('disputes').textContent = `${form.pages.length > 1 ? `${form.pages.length} pages, ` : ''}${disputes || 'nothing'} in dispute`;
    $('next-dispute').disabled = !disputes;
    isEdited = Boolean(draft);
    showReadings(null);
  }

  function makeLine(field, cell) {
    const remark = field.by_person ? 'yours' : field.cell.confidence < 0.995 && field.cell.label !== null ? percent(field.cell.confidence) : '';
    return element('label', { className: 'field', title: field.question }, element('b', {}, field.name), cell.control, element('small', {}, remark));
  }

  const listDisputed = () => [...$('fields').querySelectorAll('.disputed:not([tabindex="-1"])')];

  // Begins at the cell `item`, or else at the first dispute. On a touch screen, a keyboard would cover the page.
  function focus(item) {
    const picked = parts.find((part) => part.field.item === item)?.cell?.control;
    const first = picked ?? listDisputed()[0] ?? $('fields').querySelector('textarea, select');
    if (isTouchScreen()) showReadings(first);
    else {
      first?.focus();
      first?.select?.();
    }
    first?.scrollIntoView({ block: 'nearest' });
  }

  // Focuses the next or the previous of these controls.
  function goTo(controls, by) {
    const inOrder = by > 0 ? [...controls] : [...controls].reverse();
    const side = by > 0 ? Node.DOCUMENT_POSITION_FOLLOWING : Node.DOCUMENT_POSITION_PRECEDING;
    (inOrder.find((control) => document.activeElement.compareDocumentPosition(control) & side) ?? inOrder[0])?.focus();
  }

  const goToDispute = (by) => goTo(listDisputed(), by);

  // The dispute that Enter goes to: the next one, or else one that was passed over.
  function findNextDispute(control) {
    const disputed = listDisputed();
    const follows = (other) => control.compareDocumentPosition(other) & Node.DOCUMENT_POSITION_FOLLOWING;
    return disputed.find(follows) ?? disputed.find((other) => !visited.has(other));
  }

  // Whether a control shows a conflict in which the person has not chosen yet.
  function isUndecided(control) {
    const row = findRow(control);
    const isContested = row?.tick === control ? row.isContested : Cell.find(control)?.readings.some(({ place }) => place);
    return isContested && !changed.has(control);
  }

  // Enter settles no conflict, because one press too many would.
  function goOnOrConfirm() {
    const next = findNextDispute(document.activeElement) ?? listDisputed().find(isUndecided);
    if (!next) return confirm();
    next.focus();
    return next.select?.();
  }

  const goToNextBox = () => goTo($('fields').querySelectorAll('textarea:not([tabindex="-1"])'), 1);

  const findRow = (control) => parts.map(({ list }) => list?.findRow(control)).find(Boolean);

  // Offers what the voters read in the cell that has this control.
  function showReadings(control) {
    const cell = Cell.find(control);
    const row = findRow(control);
    $('asked').textContent = cell?.column.question ?? (row ? `${row.tick.title}. Tick it to keep it.` : '');
    $('readings').replaceChildren(...(cell?.readings ?? []).map(({ label, share, place }) => element('button',
      { type: 'button', tabIndex: -1, ariaPressed: cell.read()?.label === label, onclick: () => cell.choose(label) },
      element('span', { dir: 'auto' }, cell.name(label)), element('small', {}, place ?? (share ? percent(share) : '')))));
    pages.mark(cell ?? row?.cells.find(({ control: { value } }) => value));
  }

  function refuse(cell, reason) {
    if (cell) cell.control.ariaInvalid = true;
    cell?.control.focus();
    return new Error(reason);
  }

  // The answers by item. A field without a label is left out, but a list is saved whole.
  function read() {
    const answers = {};
    for (const { field, cell, list } of parts) {
      const gap = list?.listKept()?.flatMap((row) => row.cells).find((one) => !one.read());
      if (gap) throw refuse(gap, `A cell of ${field.name} has no label. Type its value, or choose a reading or “absent”.`);
      const answer = list ? list.listKept()?.map((row) => row.cells.map((one) => one.read())) : cell.read();
      if (answer) answers[field.item] = answer;
    }
    return answers;
  }

  const readRowIds = () => Object.fromEntries(parts.filter(({ list }) => list?.listKept()).map(({ field, list }) => [field.item, list.listKept().map(({ id }) => id ?? null)]));

  // Marks the cell that the server could not read, and returns the error to show.
  function showRefusal({ item, row, column, reason }) {
    const { cell, list } = parts.find((part) => part.field.item === item);
    return refuse(cell ?? list.listKept()[row]?.cells[column], reason);
  }

  function close() {
    isEdited = false;
    pages.mark(null);
  }

  const mayLeave = () => !isEdited || window.confirm('Leave this document without saving your changes? To save them, cancel and choose “Confirm document”.');

  // Whether the caret is inside a text of several lines, where the arrows move it.
  const isAmongLines = ({ value, selectionStart, selectionEnd }) => value.includes('\n') && selectionEnd - selectionStart < value.length;

  // What a key does. Every character belongs to the value, and Shift-Enter is a line break in it.
  function findCommand({ key, target, ctrlKey, metaKey, shiftKey, altKey, location }) {
    const hasControl = ctrlKey || metaKey;
    if (key === 'Enter' && hasControl) return findRow(target)?.addBelow;
    if (key === 'Enter' && (shiftKey || altKey || ['BUTTON', 'OPTION'].includes(target.tagName))) return undefined;
    // A touch keyboard has no Tab.
    if (key === 'Enter') return isTouchScreen() ? goToNextBox : goOnOrConfirm;
    if (hasControl) return key.toLowerCase() === 'z' && !shiftKey && !isEdited ? undo : undefined;
    // Without Num Lock, the number pad's digits arrive as arrows.
    const isDigitKey = location === KeyboardEvent.DOM_KEY_LOCATION_NUMPAD && target.tagName !== 'SELECT';
    if (shiftKey || isDigitKey) return undefined;
    const by = { ArrowDown: 1, ArrowUp: -1 }[key];
    if (by && altKey) return () => goToDispute(by);
    if (by && target.tagName === 'TEXTAREA') return isAmongLines(target) ? undefined : () => Cell.find(target).step(by);
    return { PageDown: () => pages.scroll(1), PageUp: () => pages.scroll(-1), F2: () => Zoom.step() }[key];
  }

  $('fields').addEventListener('focusin', ({ target }) => {
    visited.add(target);
    showReadings(target);
    if (Cell.find(target)) target.scrollIntoView({ block: 'nearest', inline: 'nearest' });
  });
  $('fields').addEventListener('input', ({ target }) => {
    isEdited = true;
    changed.add(target);
    showReadings(target);
  });
  // The cell keeps the focus, so that typing goes on there.
  for (const id of ['readings', 'next-dispute', 'picture']) $(id).addEventListener('mousedown', (event) => { if (parts.length) event.preventDefault(); });
  $('next-dispute').onclick = () => goToDispute(1);
  addEventListener('beforeunload', (event) => { if (isEdited) event.preventDefault(); });

  return { show, focus, read, readRowIds, keepDraft, showRefusal, mayLeave, findCommand, close };
}
