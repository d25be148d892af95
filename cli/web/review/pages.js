// The pages beside the review's form. They load as they come into view, and show where the focused value is printed.
'use strict';
function createPages(request) {
  const { $, image, element } = Page;
  const TYPING_MS = 120;
  const MOST_ANCHORS = 5;
  let item = null;
  let sheets = [];
  let timer = null;
  // Counts the requests for places, so that a late reply marks nothing.
  let turn = 0;

  async function load(sheet, of, index) {
    const { url, error } = await request({ action: 'page', item: of, index }).catch((failure) => ({ error: failure.message }));
    sheet.prepend(url ? Object.assign(await image(url), { draggable: false }) : error);
    // A photograph may be turned by its metadata.
    if (sheet.firstChild.naturalHeight) sheet.style.setProperty('--ratio', sheet.firstChild.naturalWidth / sheet.firstChild.naturalHeight);
  }

  const watcher = new IntersectionObserver((entries) => {
    for (const { target } of entries.filter((entry) => entry.isIntersecting && sheets.includes(entry.target))) {
      watcher.unobserve(target);
      load(target, item, sheets.indexOf(target));
    }
  }, { root: $('images'), rootMargin: '100%' });

  async function show(form) {
    const next = form.pages.map(({ size: [width, height], number }) => {
      const sheet = element('div', { className: number || height > 2 * width ? 'sheet' : 'sheet whole' });
      sheet.style.setProperty('--ratio', width / height);
      if (number && form.pages.length > 1) sheet.append(element('small', {}, `page ${number}`));
      return sheet;
    });
    // No value is ever seen beside the previous document's page.
    await load(next[0], form.item, 0);
    clearTimeout(timer);
    turn += 1;
    item = form.item;
    sheets = next;
    watcher.disconnect();
    Zoom.show(sheets, true);
    if (form.pages[0].number) $('images').scrollTop = 0;
    sheets.slice(1).forEach((sheet) => watcher.observe(sheet));
  }

  const locate = ({ field, index, control }) => request({ action: 'locate', item: field.item, column: index ?? 0, text: control.value });
  const areOnOneLine = (a, b) => a.page === b.page && a.edges[1] < b.edges[3] && b.edges[1] < a.edges[3];

  // A value such as 1 is printed in many places. In a list, those count that are beside most of the row's other values.
  async function findPlaces(cell) {
    const places = await locate(cell);
    if (places.length < 2 || !cell.row) return places;
    const others = cell.row.cells.filter((other) => other !== cell && other.control.value);
    const scores = places.map(() => 0);
    for (const other of others.slice(0, MOST_ANCHORS)) {
      const anchors = await locate(other);
      places.forEach((place, at) => { scores[at] += anchors.some((anchor) => areOnOneLine(place, anchor)); });
    }
    const best = Math.max(...scores);
    return places.filter((_, at) => scores[at] === best);
  }

  function draw(places) {
    const marks = places.map(({ page, edges: [left, top, right, bottom] }) => {
      const mark = sheets[page].appendChild(element('mark', {}));
      mark.style.inset = [top, 1 - right, 1 - bottom, left].map((share) => `${100 * share}%`).join(' ');
      return mark;
    });
    const pane = $('images').getBoundingClientRect();
    const isInView = (box) => box.top >= pane.top && box.bottom <= pane.bottom && box.left >= pane.left && box.right <= pane.right;
    if (!marks.some((mark) => isInView(mark.getBoundingClientRect()))) marks[0]?.scrollIntoView({ block: 'center', inline: 'center' });
  }

  function mark(cell) {
    const own = ++turn;
    clearTimeout(timer);
    $('images').querySelectorAll('mark').forEach((old) => old.remove());
    if (!cell?.control.value) return;
    timer = setTimeout(() => findPlaces(cell).then((places) => own === turn && draw(places), () => {}), TYPING_MS);
  }

  const scroll = (screens) => $('images').scrollBy(0, 0.8 * screens * $('images').clientHeight);

  return { show, mark, scroll };
}
