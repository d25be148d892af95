// The page of `quorum review`. The server decides which row is due; users' text is only ever set as text.
(() => {
  'use strict';
  const { $, image, alone, element, percent, clicked } = Page;
  const client = Page.client('api/review', 'decisions');
  const request = (action, timeout) => client({ seen: state?.seen, ...action, as_form: true, decisions: state?.decisions }, timeout);
  const MATCHES = 8;
  // Finishing reads the data again and labels every row.
  const FINISH_MS = 3600000;
  // `view` is 'queue', 'grid', or 'picked' for a row that was opened from the grid or from the changed labels.
  // With a schema, `row` is a document, which the form shows.
  let state = null, view = 'queue', row = null;
  // The view that a decision on a picked row leads back to.
  let back = 'grid';
  let answers = { of: null, all: [] }, matches = [], match = 0;

  async function showRow(next) {
    if (state.is_form) {
      await form.show(next);
      row = next;
      return;
    }
    // Images come first, so that no answer is ever seen beside the previous row's.
    const images = await Promise.all(next.images.map(image));
    if (next.answers_of === null || next.answers_of !== answers.of) answers = { of: next.answers_of, all: await request({ action: 'answers', item: next.item }) };
    row = next;
    Zoom.show(images, false);
    $('picture').hidden = !images.length;
    $('about').textContent = [row.name, row.error, row.label && 'a person’s label: ' + row.label].filter(Boolean).join(' · ');
    $('question').textContent = row.question;
    // If every answer is a digit, each is on its own key.
    const areDigits = [...answers.all.map(([name]) => name), ...row.options.map((option) => option.answer)].every((name) => /^\d$/.test(name));
    $('options').replaceChildren(...row.options.map((option, at) => {
      const key = areDigits ? option.answer : String(at + 1);
      const button = element('button', { type: 'button', onclick: clicked(() => label(option.answer)) }, element('kbd', {}, key),
        element('span', { dir: 'auto' }, option.text), element('small', {}, option.place ?? percent(option.confidence)));
      button.dataset.key = key;
      if (option.answer === row.answer && !row.conflicts.length) {
        button.className = 'current';
        button.lastChild.before(element('small', {}, 'current'), element('kbd', {}, 'Enter'));
      }
      return button;
    }));
    $('side').scrollTop = 0;
    emptyBox();
  }

  const findDue = () => state.row ?? state.document;
  const isFormShown = () => state.is_form && !$('row').hidden;

  function showAdvice() {
    const { estimate, advice } = state;
    $('advice').textContent = findDue() ? advice : '';
    $('errors').hidden = !estimate;
    if (!estimate) return;
    const errors = `${estimate.errors} wrong ${estimate.errors === 1 ? 'label' : 'labels'}`;
    const caveat = estimate.unseen ? ' They do not cover the rows that were added later.' : '';
    $('errors').textContent = `${estimate.drawn} spot checks suggest about ${errors} left (anywhere from ${estimate.interval.join(' to ')}).${caveat}`;
  }

  // A row or a document with a conflict says so above its values.
  function showConflicts() {
    const differences = $('row').hidden ? [] : row.conflicts;
    $('conflict').hidden = !differences.length;
    $('choose').textContent = state.is_form ? 'These values disagree. Choose one in each marked cell, then press “Confirm document”.' : 'These labels disagree. Which one is right?';
    $('differences').replaceChildren(...differences.map((text) => element('li', {}, text)));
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

  // Offers rows to open. Without a search, these are the skipped ones.
  function offerRows(title, rows) {
    $('more').hidden = !rows.length && !$('find').value;
    $('more').replaceChildren(new Option(title, ''), ...rows.map(({ item, text }) => new Option(text, item)));
  }

  async function find() {
    const text = $('find').value.trim();
    if (!text) return offerRows('Go back to a skipped one', state.skipped);
    const found = await request({ action: 'find', text });
    if (text !== $('find').value.trim()) return undefined;
    return offerRows(found.length ? `${found.length} found` : 'None found', found);
  }

  function openOffered(item) {
    document.activeElement.blur();
    $('find').value = '';
    if (item) pickItem(item, view);
  }

  function showWarnings() {
    $('warnings').hidden = !state.warnings.length;
    $('warnings').replaceChildren(...state.warnings.map((text) => element('li', {}, text)));
  }

  function describeEnd() {
    const place = state.written ? ` in ${state.written}` : '';
    const result = state.warnings.length ? `The review is finished${place}, but not every edit counts: see above.` : `The review is saved${place}, and you can close this page.`;
    return `${result} Next, ${state.next_step}`;
  }

  // Shows a view, after the server has given its state.
  async function show(next, wanted) {
    const isOver = Boolean(state.next_step), keepsFocus = document.activeElement === $('group');
    if (isOver) next = 'queue';
    if (next === 'grid') await grid.show(wanted);
    if (next === 'queue' && findDue()) await showRow(findDue());
    view = next;
    $('side').hidden = state.is_form;
    $('form').hidden = !state.is_form;
    $('zoom').firstChild.textContent = state.is_form ? 'F2' : '+';
    $('to-grid').firstChild.textContent = state.is_form ? '' : '↓';
    $('count').textContent = state.checked + (state.conflicts ? ` · ${state.conflicts} in conflict` : '');
    $('last').textContent = state.last ?? (state.is_form ? 'Confirming saves the document.' : 'Every decision is saved at once.');
    $('row').hidden = !(view === 'picked' || view === 'queue' && findDue());
    if (!isFormShown()) form.close();
    $('grid').hidden = view !== 'grid';
    $('done').hidden = view !== 'queue' || Boolean(findDue());
    $('done').textContent = isOver ? describeEnd() : `You have seen every ${state.is_form ? 'document' : 'image'}.${state.skipped.length ? ' The list above has those that you skipped.' : ''}`;
    $('views').hidden = $('tools').hidden = isOver;
    $('left').hidden = !state.estimate && !findDue();
    $('undo').disabled = !state.last;
    $(state.is_form ? 'skip-form' : 'skip').lastChild.textContent = view === 'picked' ? 'Leave as it is' : 'Skip';
    $('to-queue').ariaPressed = (view === 'picked' ? back : view) === 'queue';
    $('to-grid').ariaPressed = (view === 'picked' ? back : view) === 'grid';
    showWarnings();
    showConflicts();
    showAdvice();
    showChanges();
    if (!$('find').value) find();
    if (isFormShown()) form.focus(view === 'picked' && row.item);
    if (view === 'grid' && !keepsFocus) grid.focus();
  }

  async function post(action, timeout) {
    const reply = await request(action, timeout);
    if (reply.refused) throw form.showRefusal(reply.refused);
    if (Object.keys(action.answers ?? {}).length) form.keepDraft();
    const conflicts = state?.conflicts;
    state = reply;
    // A new conflict is asked about at once, and so are all that keep the review from finishing.
    const mustAsk = state.conflicts > (action.action === 'finish' ? 0 : conflicts);
    await show(mustAsk ? 'queue' : view === 'picked' ? back : view);
  }

  const leave = (step) => form.mayLeave() && alone(step);
  const send = (action, timeout) => leave(() => post(action, timeout));
  const open = (next, wanted) => leave(() => show(next, wanted));
  const confirm = () => alone(() => post({ action: 'confirm', item: row.item, seen: row.seen, answers: form.read(), row_ids: form.readRowIds(), picked: view === 'picked' }));
  const decision = (answer) => ({ action: 'label', item: row.item, seen: row.seen, answer, picked: view === 'picked' });
  const label = (answer) => send(decision(answer));
  const skip = () => (view === 'picked' ? open(back) : send({ action: state.is_form ? 'confirm' : 'skip', item: row.item, answers: {} }));
  const undo = () => send({ action: 'undo' });
  const finish = () => Page.afterStep(() => state.next_step || send({ action: 'finish' }, FINISH_MS));
  const accept = () => row.answer !== null && !row.conflicts.length && label(row.answer);
  const pickItem = (item, from) => leave(async () => {
    if (view !== 'picked') back = from;
    await showRow(await request({ action: state.is_form ? 'document' : 'row', item }));
    await show('picked');
  });
  const form = createForm({ request, confirm, undo });
  const grid = createGrid({ request, send, openPage: (wanted) => open('grid', wanted), openItem: (item) => pickItem(item, 'grid') });

  // Lists the answers that begin with the typed text, then those that hold it.
  // Text that is no answer yet is a new one. It comes last only if the run has a list.
  function suggest() {
    const fold = (text) => text.normalize('NFD').replace(/\p{M}/gu, '').replaceAll('_', ' ').toLowerCase();
    const typed = $('other').value.trim(), text = fold(typed);
    const rank = (names) => Math.min(names.includes(typed) ? -1 : 3, ...names.map(fold).map((name) => (name === text ? 0 : name.startsWith(text) ? 1 : name.includes(text) ? 2 : 3)));
    const found = (typed ? answers.all : []).map((names) => ({ names, rank: rank(names) })).filter((m) => m.rank < 3).sort((a, b) => a.rank - b.rank);
    matches = found.slice(0, MATCHES).map(({ names }) => ({ answer: names[0], text: names.slice(0, 4).join(', ') }));
    // Without a list, another case or accent makes another answer.
    const isKnown = found[0]?.rank <= (row.has_choices ? 0 : -1);
    if (typed && !isKnown && row.answers_of !== null) {
      matches.splice(row.has_choices ? matches.length : 0, 0, { answer: typed, text: `New answer: ${typed}`, isNew: true });
    }
    showMatches();
  }

  function emptyBox() {
    $('other').value = '';
    $('other').blur();
    suggest();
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

  // A new answer that may be a typo is not saved until the person has been asked, and has chosen it again.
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
    await post({ ...decision(answer), confirmed });
  });

  const goBack = () => open(view === 'picked' ? back : 'queue');
  // On a button that was reached with Tab, Enter and Space press that button.
  const isReachedButton = (target) => target.tagName === 'BUTTON' && target.offsetParent;

  // What a key does where the focus is; nothing leaves it to the browser.
  function command(event) {
    const { key, target } = event;
    if (isFormShown()) return key === 'Escape' && view === 'picked' ? goBack : form.findCommand(event);
    if (event.altKey) return undefined;
    if (event.ctrlKey || event.metaKey) return key.toLowerCase() === 'z' && !event.shiftKey && target !== $('other') ? undo : undefined;
    if (target === $('other')) {
      return { Enter: () => matches.length && choose(matches[match]), ArrowDown: () => highlight(match + 1), ArrowUp: () => highlight(match - 1), Escape: emptyBox }[key];
    }
    if (key === 'Escape') return goBack;
    if (key === 'Backspace') return undo;
    if (view === 'grid') return grid.findCommand({ key, target });
    const general = { ArrowLeft: undo, ArrowDown: () => open('grid') }[key];
    if (general || $('row').hidden) return general;
    if (key === 'Enter' || key === ' ') return isReachedButton(target) ? undefined : accept;
    const option = [...$('options').children].find((button) => button.dataset.key === key);
    return option ? () => option.click() : { '-': () => label(null), '+': Zoom.step, ArrowRight: skip, '/': () => $('other').focus() }[key];
  }

  addEventListener('keydown', (event) => {
    if (!state || state.next_step || event.target.matches?.('#changed, #find, #more')) return;
    // Safari ends a composition before the Enter that confirms it arrives, and marks that only by this code.
    if (event.isComposing || event.keyCode === 229) return;
    const act = command(event);
    const beginsAnswer = (row?.has_choices ? /^\p{L}$/u : /^[\p{L}\p{N}]$/u).test(event.key) && !event.ctrlKey && !event.metaKey && !event.altKey;
    if (act) {
      event.preventDefault();
      if (!event.repeat || view === 'grid' && event.key.startsWith('Arrow')) act();
    } else if (!$('row').hidden && !state.is_form && beginsAnswer) $('other').focus();
  });
  const buttons = { none: () => label(null), skip, undo, finish, zoom: Zoom.step, 'confirm-form': confirm, 'skip-form': skip,
    'to-queue': () => open('queue'), 'to-grid': () => open('grid') };
  for (const [id, act] of Object.entries(buttons)) $(id).addEventListener('click', clicked(act));
  $('other').addEventListener('input', suggest);
  $('changed').addEventListener('change', ({ target }) => {
    target.blur();
    if (target.value) pickItem(target.value, view);
  });
  $('find').addEventListener('input', () => find().catch(() => {}));
  $('find').addEventListener('keydown', async ({ key }) => {
    if (key !== 'Enter' || !$('find').value.trim()) return;
    await find();
    if ($('more').length > 1) openOffered($('more').options[1].value);
  });
  $('more').addEventListener('change', ({ target }) => openOffered(target.value));
  // A restarted command prints the same address with a new token.
  addEventListener('hashchange', () => send({ action: 'state' }));
  send({ action: 'state' });
})();
