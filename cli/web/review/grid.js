// The review page's grid: the images that have one answer, which a person confirms or moves many at a time.
'use strict';
// `request` asks the server, `send` saves a decision, `openPage` shows other images and `openItem` a single one.
function createGrid({ request, send, openPage, openItem }) {
  const { $, image, element, percent, clicked } = Page;
  // The share of a tile that must be on the screen for it to count as seen.
  const IN_VIEW = 0.75;
  let shown = { group: null, page: 0, tiles: [] };
  let focused = 0;
  // Where a selection with Shift begins.
  let anchor = 0;

  const tiles = () => [...$('tiles-of').children];
  const selected = () => shown.tiles.filter((tile) => tile.isSelected);
  // Nobody can confirm an image that has not loaded, or that they have not scrolled to.
  const seen = () => shown.tiles.filter((tile) => tile.isLoaded && tile.wasInView && !tile.by_person);
  const currentGroup = () => shown.groups.find(({ group }) => String(group) === String(shown.group));
  const currentAnswer = () => currentGroup()?.answer;

  const watcher = new IntersectionObserver((entries) => {
    for (const { target, intersectionRatio } of entries) {
      const tile = shown.tiles[tiles().indexOf(target)];
      if (tile && intersectionRatio >= IN_VIEW) tile.wasInView = true;
    }
    showSelection();
  }, { threshold: IN_VIEW });

  async function show(wanted = shown) {
    const next = await request({ action: 'grid', group: wanted.group, page: wanted.page });
    const answers = next.tiles.length ? await request({ action: 'answers', item: next.tiles[0].item }) : [];
    shown = next;
    anchor = 0;
    $('group').replaceChildren(...shown.groups.map(({ group, answer, text, rows, changed, question }) =>
      new Option(`${text ?? answer ?? 'no answer'} (${rows}${changed ? `, ${changed} changed` : ''})` + (question ? ' · ' + question : ''), JSON.stringify(group))));
    $('group').value = JSON.stringify(shown.group);
    // A tile cannot show a list, so only the form decides one.
    $('bulk').hidden = Boolean(currentGroup()?.is_list);
    const targets = answers.filter(([name]) => name !== currentAnswer());
    $('target').replaceChildren(
      new Option('Choose…', ''),
      ...targets.map((names) => new Option(names.slice(0, 2).join(', '), JSON.stringify(names[0]))),
      new Option('None of these', 'null'));
    $('page').textContent = `page ${shown.page + 1} of ${shown.pages}`;
    $('pages').hidden = shown.pages < 2;
    $('before').disabled = shown.page === 0;
    $('after').disabled = shown.page + 1 >= shown.pages;
    $('tiles-of').replaceChildren(...shown.tiles.map(makeTile));
    $('tiles-of').scrollTop = 0;
    watcher.disconnect();
    tiles().forEach((button) => watcher.observe(button));
    showSelection();
    loadImages(shown, tiles()).catch(() => {});
  }

  function makeTile(tile, at) {
    const properties = {
      type: 'button',
      className: tile.by_person ? 'yours' : tile.changed ? 'changed' : '',
      onclick: (event) => select(at, event.shiftKey),
      ondblclick: () => openItem(tile.item),
      onfocus: () => { focused = at; },
    };
    const confidence = element('small', {}, tile.by_person ? 'checked' : percent(tile.confidence) + (tile.changed ? ', changed' : ''));
    return element('button', properties, element('div', {}), confidence, element('span', { dir: 'auto' }));
  }

  // One image at a time, so that a decision never waits behind them.
  async function loadImages(page, buttons) {
    for (const [at, button] of buttons.entries()) {
      if (shown !== page || $('tools').hidden) return;
      const { item, question, name } = page.tiles[at];
      const { url, error } = await request({ action: 'page', item, index: 0 });
      button.title = button.lastChild.textContent = name;
      button.firstChild.append(url ? await image(url) : error ?? question);
      page.tiles[at].isLoaded = !error;
      showSelection();
    }
  }

  function select(at, isRange) {
    const isSelected = isRange || !shown.tiles[at].isSelected;
    if (!isRange) anchor = at;
    for (const tile of shown.tiles.slice(Math.min(anchor, at), Math.max(anchor, at) + 1)) tile.isSelected = isSelected;
    showSelection();
  }

  const toConfirm = () => (selected().length ? selected() : seen());

  function showSelection() {
    const count = selected().length;
    tiles().forEach((button, at) => { button.ariaPressed = Boolean(shown.tiles[at].isSelected); });
    $('confirm').textContent = count ? `Confirm ${count} selected` : `Confirm all ${seen().length} shown`;
    $('confirm').disabled = !currentAnswer() || !toConfirm().length;
    $('move').textContent = count ? `Move ${count}` : 'Move';
    $('move').disabled = !count || !$('target').value;
  }

  function focus(at = focused) {
    focused = Math.max(0, Math.min(shown.tiles.length - 1, at));
    tiles()[focused]?.focus();
  }

  function go(group, page) {
    focused = 0;
    openPage({ group, page: Math.max(0, page) });
  }
  const turn = (pages) => go(shown.group, shown.page + pages);

  function decide(chosen, answer) {
    focused = 0;
    send({ action: 'label_many', seen: shown.seen, items: chosen.map((tile) => tile.item), answer });
  }

  // What a key does in the grid. Space is left to the browser, which clicks the focused tile.
  function findCommand({ key, target }) {
    if (target.tagName === 'SELECT') return undefined;
    if (key === 'Enter' && target.parentNode === $('tiles-of')) return () => openItem(shown.tiles[focused].item);
    const columns = getComputedStyle($('tiles-of')).gridTemplateColumns.split(' ').length;
    if (key === 'ArrowUp' && focused < columns) return () => $('group').focus();
    const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns }[key];
    return step ? () => focus(focused + step) : { PageUp: () => turn(-1), PageDown: () => turn(1) }[key];
  }

  $('before').onclick = clicked(() => turn(-1));
  $('after').onclick = clicked(() => turn(1));
  $('confirm').onclick = clicked(() => decide(toConfirm(), currentAnswer()));
  $('move').onclick = clicked(() => decide(selected(), JSON.parse($('target').value)));
  $('target').onchange = showSelection;
  $('group').onchange = () => go(JSON.parse($('group').value), 0);

  return { show, focus, findCommand };
}
