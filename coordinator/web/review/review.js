// The page of `coordinator review`. The server decides which row is due; users' text is only ever set as text.
(() => {
  'use strict';
  const { $, image, alone } = Page, request = Page.client('api/review', 'decisions');
  const MATCHES = 8;
  // Finishing reads the data again and labels every row.
  const FINISH_MS = 3600000;
  // `view` is 'queue', 'grid', or 'picked' for a row that was opened from the grid or from an image's fields.
  let state = null, view = 'queue', row = null, grid = { group: null, page: 0 }, tile = 0;
  // The view that a decision on a picked row leads back to.
  let back = 'grid';
  let answers = { of: null, all: [] }, matches = [], match = 0;

  function element(tag, properties, ...children) {
    const made = Object.assign(document.createElement(tag), properties);
    made.append(...children);
    return made;
  }
  const sentence = (text) => text[0].toUpperCase() + text.slice(1) + '.';
  const percent = (share) => Math.round(100 * share) + ' %';
  // After a mouse click, Enter must not repeat the choice.
  const clicked = (act) => (event) => { if (event.detail > 0) event.currentTarget.blur(); if (event.detail < 2) act(); };

  async function showRow(next) {
    // Images come first, so that no answer is ever seen beside the previous row's.
    const images = await Promise.all(next.images.map(image));
    if (next.answers_of === null || next.answers_of !== answers.of) answers = { of: next.answers_of, all: await request({ action: 'answers', item: next.item }) };
    row = next;
    $('images').replaceChildren(...images);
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
      return button;
    }));
    $('other').value = '';
    $('other').blur();
    suggest();
  }

  // With a schema, a row is one field of an image, and the image's other fields stand beside it.
  function showFields() {
    document.body.classList.toggle('by-field', Boolean(row.fields));
    $('fields').hidden = !row.fields;
    $('none').lastChild.textContent = row.fields ? 'Absent' : 'None of these';
    $('other').placeholder = row.fields ? 'Type the right value (/ for a number)' : 'Type any other answer (/ for a number)';
    $('fields').replaceChildren(...(row.fields ?? []).map((field) => element('button',
      { type: 'button', className: field.by_person ? 'yours' : '', ariaPressed: field.item === row.item, onclick: clicked(() => pickItem(field.item, 'queue')) },
      element('b', {}, field.name), element('span', { dir: 'auto' }, field.text ?? 'no label'),
      element('small', {}, field.by_person ? 'yours' : percent(field.confidence)))));
  }

  async function showGrid(wanted) {
    const shown = grid = await request({ action: 'grid', group: wanted.group, page: wanted.page });
    $('group').replaceChildren(...grid.groups.map((g) => element('option', { value: JSON.stringify(g.group) },
      `${g.answer ?? 'no answer'} (${g.rows})` + (g.question ? ' · ' + g.question : ''))));
    $('group').value = JSON.stringify(grid.group);
    $('page').textContent = `page ${grid.page + 1} of ${grid.pages}`;
    $('before').disabled = grid.page === 0;
    $('after').disabled = grid.page + 1 >= grid.pages;
    const buttons = grid.tiles.map((t, at) => element('button', { type: 'button', className: t.by_person ? 'yours' : '', onclick: () => pick(at) },
      element('div', {}), t.by_person ? 'a person’s label' : percent(t.confidence)));
    $('tiles-of').replaceChildren(...buttons);
    // One image at a time, so that a decision never waits behind them.
    (async () => {
      for (const [at, button] of buttons.entries()) {
        if (grid !== shown || state.next_step) return;
        const { images, question, name } = await request({ action: 'row', item: shown.tiles[at].item });
        button.title = name;
        button.firstChild.append(images.length ? await image(images[0]) : question);
      }
    })().catch(() => {});
  }

  function showEstimate() {
    const { estimate, accuracy, latest, random } = state;
    $('errors').textContent = estimate ? `About ${estimate.errors} ${estimate.errors === 1 ? 'error' : 'errors'} left (95 % interval: ${estimate.interval.join(' to ')})` : 'No estimate of the errors yet';
    const how = random > 0 ? `It needs a few more of the random images, which are ${percent(random)} of those that you see.` : 'With --random 0, no image is drawn at random.';
    $('evidence').textContent = [estimate ? sentence(accuracy) : how, latest && sentence(latest)].filter(Boolean).join(' ');
  }

  // Shows a view, after the server has given its state.
  async function show(next, wanted = grid) {
    const isOver = Boolean(state.next_step), keepsFocus = document.activeElement === $('group');
    if (isOver) next = 'queue';
    if (next === 'grid') await showGrid(wanted);
    if (next === 'queue' && state.row) await showRow(state.row);
    view = next;
    $('count').textContent = state.progress;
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
    showEstimate();
    if (view === 'grid' && !keepsFocus) focusTile(tile);
  }

  const post = async (action, patience) => { state = await request(action, patience); await show(view === 'picked' ? back : view); };
  const send = (action, patience) => alone(() => post(action, patience));
  const open = (next, wanted) => alone(() => show(next, wanted));
  const decision = (answer) => ({ action: 'label', item: row.item, answer, picked: view === 'picked' });
  const label = (answer) => send(decision(answer));
  const skip = () => (view === 'picked' ? open(back) : send({ action: 'skip', item: row.item }));
  const undo = () => send({ action: 'undo' });
  const turn = (pages) => { tile = 0; open('grid', { group: grid.group, page: Math.max(0, grid.page + pages) }); };
  const pickItem = (item, from) => alone(async () => {
    if (view !== 'picked') back = from;
    await showRow(await request({ action: 'row', item }));
    await show('picked');
  });
  const pick = (at) => { tile = at; pickItem(grid.tiles[at].item, 'grid'); };

  function focusTile(at) {
    const all = $('tiles-of').children;
    tile = Math.max(0, Math.min(all.length - 1, at));
    all[tile]?.focus();
  }

  // Lists the answers that begin with the typed text, then those that hold it. Text that is no answer yet comes last, as a new one.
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
    if (view === 'grid') {
      if (target === $('group')) return undefined;
      const columns = getComputedStyle($('tiles-of')).gridTemplateColumns.split(' ').length;
      const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns }[key];
      if (step) return () => (key === 'ArrowUp' && tile < columns ? $('group').focus() : focusTile(tile + step));
      return { PageUp: () => turn(-1), PageDown: () => turn(1) }[key];
    }
    const general = { ArrowLeft: undo, ArrowDown: () => open('grid') }[key];
    if (general || $('row').hidden) return general;
    const option = [...$('options').children].find((button) => button.dataset.key === key);
    return option ? () => option.click() : { '-': () => label(null), ArrowRight: skip, '/': () => $('other').focus() }[key];
  }

  addEventListener('keydown', (event) => {
    if (!state || state.next_step || event.ctrlKey || event.metaKey || event.altKey || event.isComposing) return;
    const act = command(event);
    if (act) {
      event.preventDefault();
      if (!event.repeat || view === 'grid' && event.key.startsWith('Arrow')) act();
    } else if (!$('row').hidden && /^\p{L}$/u.test(event.key)) $('other').focus();
  });
  const buttons = { none: () => label(null), skip, undo, finish: () => send({ action: 'finish' }, FINISH_MS), before: () => turn(-1), after: () => turn(1),
    'to-queue': () => open('queue'), 'to-grid': () => open('grid') };
  for (const [id, act] of Object.entries(buttons)) $(id).addEventListener('click', clicked(act));
  $('other').addEventListener('input', suggest);
  $('group').addEventListener('change', () => { tile = 0; open('grid', { group: JSON.parse($('group').value), page: 0 }); });
  $('tiles-of').addEventListener('focusin', (event) => { tile = [...$('tiles-of').children].indexOf(event.target); });
  // A restarted command prints the same address with a new token.
  addEventListener('hashchange', () => send());
  send();
})();
