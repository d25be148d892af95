// The page of `quorum review`. The server decides which row is due; users' text is only ever set as text.
(() => {
  'use strict';
  const { $, image, alone, element, percent, clicked } = Page;
  const request = Page.client('api/review', 'decisions');
  const MATCHES = 8;
  const LONGEST_ANSWER = 200;
  // Finishing reads the data again and labels every row.
  const FINISH_MS = 3600000;
  // `view` is 'queue', 'grid', or 'picked' for a row that was opened from the grid or from an image's fields.
  let state = null, view = 'queue', row = null;
  // The view that a decision on a picked row leads back to.
  let back = 'grid';
  let answers = { of: null, all: [] }, matches = [], match = 0;
  // An open field is a number, date or text. Every character there is part of the value, so the box keeps the focus.
  // `marked` is the button that Enter presses while the box is empty; -1 accepts the current label.
  let marked = -1;
  // Once something has been typed, Delete, the side arrows and Ctrl-Z only edit, even if the box is empty again.
  let isEditing = false;
  // Whether the row on the screen is about to be replaced. What is typed meanwhile is for the next one.
  let isLeaving = false;
  const isRowOpen = () => !$('row').hidden && row.is_open;
  const listButtons = () => [...$('options').children, $('none')];

  async function showRow(next) {
    // Images come first, so that no answer is ever seen beside the previous row's.
    const images = await Promise.all(next.images.map(image));
    if (next.answers_of === null || next.answers_of !== answers.of) answers = { of: next.answers_of, all: await request({ action: 'answers', item: next.item }) };
    // Text that was typed ahead stays, unless it is only the keys of a listed field, pressed again too early.
    const areEarlyKeys = row && !row.is_open && !next.is_open && /^[\d+/-]*$/.test($('other').value);
    if (!next.fields || areEarlyKeys) $('other').value = '';
    row = next;
    Zoom.show(images, Boolean(row.fields));
    $('picture').hidden = !images.length;
    $('about').textContent = [row.name, row.error, row.label && 'a person’s label: ' + row.label].filter(Boolean).join(' · ');
    $('question').textContent = row.fields?.find((field) => field.item === row.item)?.question ?? row.question;
    showFields();
    // If every answer is a digit, each is on its own key.
    const areDigits = (row.has_choices || !row.fields) && [...answers.all.map(([name]) => name), ...row.options.map((option) => option.answer)].every((name) => /^\d$/.test(name));
    $('options').replaceChildren(...row.options.map((option, at) => {
      const key = areDigits ? option.answer : String(at + 1);
      const button = element('button', { type: 'button', onclick: clicked(() => label(option.answer)) }, element('kbd', {}, row.is_open ? '' : key),
        element('span', { dir: 'auto' }, option.text), element('small', {}, percent(option.confidence)));
      button.dataset.key = key;
      if (option.answer === row.answer) {
        button.className = 'current';
        button.lastChild.before(element('small', {}, 'current'), element('kbd', {}, row.is_open ? '' : 'Enter'));
      }
      return button;
    }));
    if (row.is_open) $('other').removeAttribute('maxlength');
    else $('other').maxLength = LONGEST_ANSWER;
    marked = row.options.findIndex((option) => option.answer === row.answer);
    isEditing = $('other').value !== '';
    if (!isEditing && !row.is_open) $('other').blur();
    $('side').scrollTop = 0;
    suggest();
  }

  // Dead keys and input methods work only if the box has the focus before their first keystroke.
  // On a touch screen, the focus would cover the image with a keyboard.
  function focusBox() {
    const wantsBox = isRowOpen() && !matchMedia('(pointer: coarse)').matches;
    if (wantsBox || $('other').value) $('other').focus({ preventScroll: true });
  }

  // Writes on each button the key that presses it now.
  function showKeys() {
    const isOpen = isRowOpen();
    const unlessEditing = (key) => (isOpen && isEditing ? '' : key);
    const keys = {
      none: unlessEditing(isOpen ? 'Del' : '-'),
      skip: unlessEditing('→'),
      undo: unlessEditing('Ctrl Z'),
      'to-queue': unlessEditing('Esc'),
      'to-grid': unlessEditing(isOpen ? 'PgDn' : '↓'),
      zoom: isOpen ? 'PgUp' : '+',
      typing: isOpen ? '' : '/',
    };
    for (const [id, key] of Object.entries(keys)) $(id).querySelector('kbd').textContent = key;

    const kbd = (key) => element('kbd', {}, key);
    const hint = matches.length
      ? [kbd('Enter'), ' saves the highlighted value. ', kbd('Esc'), ' empties the box.']
      : ['Type the value, or choose with ', kbd('↑'), ' ', kbd('↓'), '. ', kbd('Enter'), ' saves it.'];
    $('keys').replaceChildren(...hint);
    $('keys').hidden = !isOpen;
    listButtons().forEach((button, at) => button.classList.toggle('marked', isOpen && !matches.length && at === marked));
  }

  // With a schema, a row is one field of an image, and the image's other fields stand beside it.
  function showFields() {
    $('fields').hidden = !row.fields;
    $('none').lastChild.textContent = row.fields ? 'Absent' : 'None of these';
    $('other').placeholder = row.fields ? 'Type the right value' : 'Type another answer';
    $('fields').replaceChildren(...(row.fields ?? []).map((field) => element('button',
      { type: 'button', className: field.by_person ? 'yours' : '', ariaPressed: field.item === row.item, onclick: clicked(() => pickItem(field.item, 'queue')) },
      element('b', {}, field.name), element('span', { dir: 'auto' }, field.text ?? 'no label'),
      element('small', {}, field.by_person ? 'yours' : percent(field.confidence)))));
  }

  function showAdvice() {
    const { estimate, advice } = state;
    $('advice').textContent = state.row ? advice : '';
    $('errors').hidden = !estimate;
    if (!estimate) return;
    const errors = `${estimate.errors} wrong ${estimate.errors === 1 ? 'label' : 'labels'}`;
    const caveat = estimate.unseen ? ' They do not cover the images that were added later.' : '';
    $('errors').textContent = `${estimate.drawn} spot checks suggest about ${errors} left (anywhere from ${estimate.interval.join(' to ')}).${caveat}`;
  }

  // Lists the other labels that the last step changed. Choosing one opens it.
  function showChanges() {
    const { count, labels, by_undo, are_left } = state.changed;
    const title = are_left ? 'Changed and not yet checked:' : by_undo ? 'Undo changed back' : 'That also changed';
    const more = count > labels.length ? [Object.assign(new Option(`The grid marks ${count - labels.length} more`), { disabled: true })] : [];
    $('changed').hidden = !count;
    $('changed').replaceChildren(new Option(`${title} ${count} ${count === 1 ? 'label' : 'labels'}`, ''),
      ...labels.map(({ item, text }) => new Option(text, item)), ...more);
  }

  // Shows a view, after the server has given its state.
  async function show(next, wanted) {
    const isOver = Boolean(state.next_step), keepsFocus = document.activeElement === $('group');
    if (isOver) next = 'queue';
    if (next === 'grid') {
      await grid.show(wanted);
      $('other').value = '';
    }
    if (next === 'queue' && state.row) await showRow(state.row);
    view = next;
    $('count').textContent = state.checked;
    $('last').textContent = state.last ?? 'Every decision is saved at once.';
    $('row').hidden = !(view === 'picked' || view === 'queue' && state.row);
    $('grid').hidden = view !== 'grid';
    $('done').hidden = view !== 'queue' || Boolean(state.row);
    $('done').textContent = isOver ? `The review is saved${state.written ? ' in ' + state.written : ''}, and you can close this page. Next, ${state.next_step}` : 'You have seen every image.';
    $('views').hidden = $('tools').hidden = isOver;
    $('left').hidden = !state.estimate && !state.row;
    $('undo').disabled = state.decisions === 0;
    $('skip').lastChild.textContent = view === 'picked' ? 'Leave as it is' : 'Skip';
    $('to-queue').ariaPressed = (view === 'picked' ? back : view) === 'queue';
    $('to-grid').ariaPressed = (view === 'picked' ? back : view) === 'grid';
    showAdvice();
    showChanges();
    showKeys();
    focusBox();
    if (view === 'grid' && !keepsFocus) grid.focus();
  }

  // Does a step that leads to another row. The box is emptied first, so that it can take that row's value at once.
  async function leaveRow(step) {
    const typed = $('other').value;
    $('other').value = '';
    isLeaving = true;
    try {
      await step();
    } catch (failure) {
      // The space keeps two numbers from merging into a third.
      $('other').value = [typed, $('other').value].filter(Boolean).join(' ');
      if (row) edit();
      throw failure;
    } finally {
      isLeaving = false;
    }
  }

  const post = async (action, patience) => { state = await request(action, patience); await show(view === 'picked' ? back : view); };
  const send = (action, patience) => alone(() => leaveRow(() => post(action, patience)));
  const open = (next, wanted) => alone(() => leaveRow(() => show(next, wanted)));
  const decision = (answer) => ({ action: 'label', item: row.item, answer, picked: view === 'picked' });
  const label = (answer) => send(decision(answer));
  const skip = () => (view === 'picked' ? open(back) : send({ action: 'skip', item: row.item }));
  const undo = () => send({ action: 'undo' });
  const finish = () => Page.afterStep(() => state.next_step || send({ action: 'finish' }, FINISH_MS));
  const accept = () => row.answer !== null && label(row.answer);
  const pickItem = (item, from) => alone(() => leaveRow(async () => {
    if (view !== 'picked') back = from;
    await showRow(await request({ action: 'row', item }));
    await show('picked');
  }));
  const grid = createGrid({ request, send, openPage: (wanted) => open('grid', wanted), openItem: (item) => pickItem(item, 'grid') });

  // Lists the answers that begin with the typed text, then those that hold it.
  // Text that is no answer yet comes last, as a new one.
  function suggest() {
    const fold = (text) => text.normalize('NFD').replace(/\p{M}/gu, '').replaceAll('_', ' ').toLowerCase();
    const typed = $('other').value.trim(), text = fold(typed);
    const rank = (names) => Math.min(names.includes(typed) ? -1 : 3, ...names.map(fold).map((name) => (name === text ? 0 : name.startsWith(text) ? 1 : name.includes(text) ? 2 : 3)));
    const found = (typed ? answers.all : []).map((names) => ({ names, rank: rank(names) })).filter((m) => m.rank < 3).sort((a, b) => a.rank - b.rank);
    matches = found.slice(0, MATCHES).map(({ names }) => ({ answer: names[0], text: names.slice(0, 4).join(', ') }));
    // Without a list, another case or accent makes another answer.
    const isKnown = found[0]?.rank <= (row.has_choices ? 0 : -1);
    if (typed && row.fields && !row.has_choices) {
      // Other images' values that merely begin alike must not come before what was typed.
      matches = [{ answer: typed, text: typed }, ...matches.filter((m) => m.answer !== typed)];
    } else if (typed && !isKnown && row.answers_of !== null) matches.push({ answer: typed, text: `New answer: ${typed}`, isNew: true });
    showMatches();
  }

  function edit() {
    isEditing ||= $('other').value !== '';
    suggest();
    showKeys();
  }

  function emptyBox() {
    $('other').value = '';
    isEditing = false;
    edit();
    if (!row.is_open) $('other').blur();
  }

  function showMatches() {
    $('matches').replaceChildren(...matches.map((m) => element('li', { role: 'option', dir: 'auto', onclick: () => choose(m) }, m.text)));
    $('matches').hidden = !matches.length;
    $('other').ariaExpanded = matches.length > 0;
    if (matches.length) $('typing').scrollIntoView({ block: 'nearest' });
    highlight(0);
  }

  function highlight(at) {
    match = (at + matches.length) % matches.length;
    [...$('matches').children].forEach((item, i) => { item.ariaSelected = i === match; });
  }

  // A new answer that may be a slip is not saved until the person has been asked, and has chosen it again.
  const choose = ({ answer, isNew, confirmed }) => alone(async () => {
    if (answer === undefined) return emptyBox();
    const { question, meant, is_listed } = isNew && !confirmed ? await request({ action: 'check', item: row.item, answer }) : {};
    if (question) {
      const keep = { answer, text: `Keep “${answer}” as a new answer`, isNew: true, confirmed: true };
      matches = [meant ? { answer: meant, text: `Did you mean ${meant}?` } : { text: 'Choose another answer' }, ...(is_listed ? [] : [keep])];
      showMatches();
      throw new Error(question);
    }
    if (isNew) answers.of = null;
    await leaveRow(() => post({ ...decision(answer), confirmed }));
  });

  // Moves through the values that match the typed text, or else through the readings and "Absent".
  function moveMark(by) {
    if (matches.length) return highlight(match + by);
    const buttons = listButtons();
    marked = marked < 0 && by < 0 ? buttons.length - 1 : (marked + by + buttons.length) % buttons.length;
    buttons[marked].scrollIntoView({ block: 'nearest' });
    showKeys();
    focusBox();
  }

  function saveOpenField() {
    if (matches.length) choose(matches[match]);
    else if (marked < 0) accept();
    else listButtons()[marked].click();
  }

  // What a key does in an open field, if it writes no text.
  function findOpenFieldCommand({ key, target, location }) {
    if (key === 'Enter') return isReachedButton(target) ? undefined : saveOpenField;
    // Without Num Lock, the number pad's digits arrive as arrows, and its point as Delete.
    if (location === KeyboardEvent.DOM_KEY_LOCATION_NUMPAD) return undefined;
    const always = { ArrowDown: () => moveMark(1), ArrowUp: () => moveMark(-1), PageUp: Zoom.step }[key];
    if (always) return always;
    if (isEditing) return key === 'Escape' ? emptyBox : undefined;
    return { Delete: () => label(null), ArrowLeft: undo, ArrowRight: skip, PageDown: () => open('grid'), Escape: goBack }[key];
  }

  const goBack = () => open(view === 'picked' ? back : 'queue');
  // On a button that was reached with Tab, Enter and Space press that button.
  const isReachedButton = (target) => target.tagName === 'BUTTON' && target.offsetParent;

  // Whether a key writes text. Some layouts need Alt for `€`, or AltGr, which Windows reports as Ctrl and Alt.
  function isWriting({ key, target, ctrlKey, metaKey, altKey }) {
    if (metaKey || ctrlKey && !altKey) return key === 'v';
    if (key === ' ') return !isReachedButton(target);
    return [...key].length === 1 || ['Dead', 'Process', 'Backspace'].includes(key);
  }

  // Gives a key to the box. A hidden box cannot take the focus, so it is given the character.
  function write(event) {
    // No number or date begins with the key that opens the box elsewhere.
    if (event.key === '/' && !isLeaving && !row.is_text && !$('other').value) event.preventDefault();
    if (!$('row').hidden) $('other').focus();
    else if (/^.$/u.test(event.key) && !event.ctrlKey && !event.metaKey) $('other').value += event.key;
  }

  // What a key does where the focus is; nothing leaves it to the browser.
  function command(event) {
    if (isRowOpen()) return findOpenFieldCommand(event);
    const { key, target } = event;
    if (target === $('other')) {
      return { Enter: () => matches.length && choose(matches[match]), ArrowDown: () => highlight(match + 1), ArrowUp: () => highlight(match - 1), Escape: emptyBox }[key];
    }
    if (key === 'Escape') return goBack;
    if (key === 'Backspace') return undo;
    if (view === 'grid') return grid.findCommand({ key, target });
    const general = { ArrowLeft: undo, ArrowDown: () => open('grid') }[key];
    if (general || $('row').hidden) return general;
    if (key === 'Enter' || key === ' ') return isReachedButton(target) ? undefined : accept;
    if (key === 'Delete' && row.fields) return () => label(null);
    const option = [...$('options').children].find((button) => button.dataset.key === key);
    return option ? () => option.click() : { '-': () => label(null), '+': Zoom.step, ArrowRight: skip, '/': () => $('other').focus() }[key];
  }

  addEventListener('keydown', (event) => {
    if (!state || state.next_step || event.target === $('changed')) return;
    const mayBeOpenField = isLeaving ? (row ?? state.row)?.fields : isRowOpen();
    if (mayBeOpenField && isWriting(event)) return write(event);
    // Safari ends a composition before the Enter that confirms it arrives, and marks that only by this code.
    if (event.altKey || event.isComposing || event.keyCode === 229) return;
    const isInText = isRowOpen() ? isEditing : event.target === $('other');
    const isShortcut = event.ctrlKey || event.metaKey;
    if (isShortcut && (event.key !== 'z' || event.shiftKey || isInText)) return;
    const act = isShortcut ? undo : command(event);
    if (act) {
      event.preventDefault();
      if (!event.repeat || view === 'grid' && event.key.startsWith('Arrow')) act();
    } else if (!$('row').hidden && /^\p{L}$/u.test(event.key)) $('other').focus();
  });
  const buttons = { none: () => label(null), skip, undo, finish, zoom: Zoom.step,
    'to-queue': () => open('queue'), 'to-grid': () => open('grid') };
  for (const [id, act] of Object.entries(buttons)) $(id).addEventListener('click', clicked(act));
  $('other').addEventListener('input', edit);
  $('changed').addEventListener('change', ({ target }) => {
    target.blur();
    if (target.value) pickItem(target.value, view);
  });
  $('picture').addEventListener('click', (event) => { if (event.detail > 0) focusBox(); });
  // A restarted command prints the same address with a new token.
  addEventListener('hashchange', () => send());
  send();
})();
