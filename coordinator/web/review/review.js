// The page of `quorum review`. The server decides which row is due; users' text is only ever set as text.
(() => {
  'use strict';
  const { $, image, alone, element, percent, clicked } = Page;
  const request = Page.client('api/review', 'decisions');
  const MATCHES = 8;
  // Finishing reads the data again and labels every row.
  const FINISH_MS = 3600000;
  // `view` is 'queue', 'grid', or 'picked' for a row that was opened from the grid or from an image's fields.
  let state = null, view = 'queue', row = null;
  // The view that a decision on a picked row leads back to.
  let back = 'grid';
  let answers = { of: null, all: [] }, matches = [], match = 0;

  async function showRow(next) {
    // Images come first, so that no answer is ever seen beside the previous row's.
    const images = await Promise.all(next.images.map(image));
    if (next.answers_of === null || next.answers_of !== answers.of) answers = { of: next.answers_of, all: await request({ action: 'answers', item: next.item }) };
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
      const button = element('button', { type: 'button', onclick: clicked(() => label(option.answer)) }, element('kbd', {}, key),
        element('span', { dir: 'auto' }, option.text), element('small', {}, percent(option.confidence)));
      button.dataset.key = key;
      if (option.answer === row.answer) {
        button.className = 'current';
        button.lastChild.before(element('small', {}, 'current'), element('kbd', {}, 'Enter'));
      }
      return button;
    }));
    $('other').value = '';
    $('other').blur();
    $('side').scrollTop = 0;
    suggest();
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

  // Shows a view, after the server has given its state.
  async function show(next, wanted) {
    const isOver = Boolean(state.next_step), keepsFocus = document.activeElement === $('group');
    if (isOver) next = 'queue';
    if (next === 'grid') await grid.show(wanted);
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
    if (view === 'grid' && !keepsFocus) grid.focus();
  }

  const post = async (action, patience) => { state = await request(action, patience); await show(view === 'picked' ? back : view); };
  const send = (action, patience) => alone(() => post(action, patience));
  const open = (next, wanted) => alone(() => show(next, wanted));
  const decision = (answer) => ({ action: 'label', item: row.item, answer, picked: view === 'picked' });
  const label = (answer) => send(decision(answer));
  const skip = () => (view === 'picked' ? open(back) : send({ action: 'skip', item: row.item }));
  const undo = () => send({ action: 'undo' });
  const accept = () => row.answer !== null && label(row.answer);
  const pickItem = (item, from) => alone(async () => {
    if (view !== 'picked') back = from;
    await showRow(await request({ action: 'row', item }));
    await show('picked');
  });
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
    if (answer === undefined) return showRow(row);
    const { question, meant, is_listed } = isNew && !confirmed ? await request({ action: 'check', item: row.item, answer }) : {};
    if (question) {
      const keep = { answer, text: `Keep “${answer}” as a new answer`, isNew: true, confirmed: true };
      matches = [meant ? { answer: meant, text: `Did you mean ${meant}?` } : { text: 'Choose another answer' }, ...(is_listed ? [] : [keep])];
      showMatches();
      throw new Error(question);
    }
    if (isNew) answers.of = null;
    await post({ ...decision(answer), confirmed });
  });

  // What a key does where the focus is; nothing leaves it to the browser.
  function command({ key, target }) {
    if (target === $('other')) {
      const leave = () => { target.value = ''; suggest(); target.blur(); };
      return { Enter: () => matches.length && choose(matches[match]), ArrowDown: () => highlight(match + 1), ArrowUp: () => highlight(match - 1), Escape: leave }[key];
    }
    if (key === 'Escape') return () => open(view === 'picked' ? back : 'queue');
    if (key === 'Backspace') return undo;
    if (view === 'grid') return grid.findCommand({ key, target });
    const general = { ArrowLeft: undo, ArrowDown: () => open('grid') }[key];
    if (general || $('row').hidden) return general;
    // On a button that was reached with Tab, these keys press that button.
    if (key === 'Enter' || key === ' ') return target.tagName === 'BUTTON' && target.offsetParent ? undefined : accept;
    const option = [...$('options').children].find((button) => button.dataset.key === key);
    return option ? () => option.click() : { '-': () => label(null), '+': Zoom.step, ArrowRight: skip, '/': () => $('other').focus() }[key];
  }

  addEventListener('keydown', (event) => {
    if (!state || state.next_step || event.altKey || event.isComposing) return;
    const isShortcut = event.ctrlKey || event.metaKey;
    if (isShortcut && (event.key !== 'z' || event.shiftKey || event.target === $('other'))) return;
    const act = isShortcut ? undo : command(event);
    if (act) {
      event.preventDefault();
      if (!event.repeat || view === 'grid' && event.key.startsWith('Arrow')) act();
    } else if (!$('row').hidden && /^\p{L}$/u.test(event.key)) $('other').focus();
  });
  const buttons = { none: () => label(null), skip, undo, finish: () => send({ action: 'finish' }, FINISH_MS), zoom: Zoom.step,
    'to-queue': () => open('queue'), 'to-grid': () => open('grid') };
  for (const [id, act] of Object.entries(buttons)) $(id).addEventListener('click', clicked(act));
  $('other').addEventListener('input', suggest);
  // A restarted command prints the same address with a new token.
  addEventListener('hashchange', () => send());
  send();
})();
