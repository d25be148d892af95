// One value of the review's form: a field, or a cell of a list. It is a menu if its values are listed, and else a box.
'use strict';
const Cell = (() => {
  const { element } = Page;
  const byControl = new WeakMap();

  // `column` says what the value is, and `voted` has its label and the voters' readings. `owner` says where it belongs.
  function create(column, voted, owner) {
    const isListed = column.choices.length > 0;
    const name = (label) => (label === column.absent && !column.choices.includes(label) ? 'absent' : label);
    const control = isListed ? element('select', {}) : element('textarea', { rows: 1, spellcheck: false, enterKeyHint: 'next', dir: 'auto' });
    control.ariaLabel = column.name;
    control.classList.toggle('disputed', voted.is_disputed);
    control.classList.toggle('number', column.is_number);
    if (isListed) {
      if (voted.label === null) control.append(new Option('no label', ''));
      for (const label of new Set([...column.choices, column.absent])) control.append(new Option(name(label), label));
    }
    const include = (some, wanted) => (some.some(({ label }) => label === wanted) ? some : [...some, { label: wanted }]);
    // An arrow must not empty a cell in which every voter read a value.
    const steps = include(voted.readings, voted.label ?? column.absent);
    const readings = include(steps, column.absent);

    // The label that was put into the control, and the text that it became. Any other text was typed.
    let label = null;
    let shown = '';
    function show(next) {
      label = next;
      control.value = label === null || !isListed && label === column.absent ? '' : label;
      shown = control.value;
      control.placeholder = label === null ? 'no label' : owner.row ? '–' : 'absent';
    }
    show(voted.label);

    // What is sent for it; null if it has no label.
    function read() {
      if (isListed) return control.value ? { label: control.value } : null;
      if (control.value !== shown) return { typed: control.value };
      return label === null ? null : { label };
    }

    function choose(next) {
      show(next);
      control.select?.();
      control.dispatchEvent(new Event('input', { bubbles: true }));
    }

    // Goes to the next or the previous reading. What was typed is kept among them.
    let typed = null;
    function step(by) {
      typed = read()?.typed ?? typed;
      const count = steps.length + (typed ? 1 : 0);
      const at = read()?.typed ? steps.length : steps.findIndex((reading) => reading.label === read()?.label);
      const next = steps[at < 0 ? 0 : (at + by + count) % count];
      if (next) return choose(next.label);
      control.value = typed;
      control.dispatchEvent(new Event('input', { bubbles: true }));
    }

    control.addEventListener('input', () => {
      control.classList.toggle('changed', (read()?.label ?? read()) !== voted.label);
      control.ariaInvalid = null;
    });
    // Typing then replaces the value, as in a spreadsheet. A click still places the caret.
    control.addEventListener('focus', () => { if (control !== lastFocused) control.select?.(); });
    const cell = { ...owner, column, control, readings, name, read, choose, step };
    byControl.set(control, cell);
    return cell;
  }

  // Coming back from another window must not select what was being typed.
  let lastFocused = null;
  addEventListener('focusin', ({ target }) => { lastFocused = target; });

  return { create, find: (control) => byControl.get(control) };
})();
