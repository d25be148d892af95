'use strict';
// The voters of a run: their weights and agreement for each question, and the rows on which they differ.
{
  const h = Q.h, box = document.getElementById('voters');
  const cells = (tag, row) => h('tr', null, ...row.map((text, i) => h(tag, { class: i ? 'n' : null }, text)));
  const capital = (text) => text[0].toUpperCase() + text.slice(1);

  const question = (q) => h('div', null,
    h('p', null, capital(q.heading) + '. They differ on ' + q.differing + '.'),
    ...q.notes.map((note) => h('p', { class: 'notice' }, note + '.')),
    q.warning ? h('p', { class: 'notice' }, capital(q.warning) + '.') : null,
    h('div', { class: 'scroll' }, h('table', null,
      h('thead', null, cells('th', q.table[0].map(capital))), h('tbody', null, ...q.table.slice(1).map((row) => cells('td', row))))));

  const row = (r) => h('figure', null, r.image ? h('img', { src: Q.image(r.image, ''), alt: 'image of row ' + r.row, loading: 'lazy' }) : null,
    h('figcaption', null, h('strong', null, r.label === null ? 'no label' : r.label), ' ' + Q.percent(r.confidence, 0),
      ...r.answers.map((answer, i) => h('div', { class: 'quiet' }, 'voter ' + (i + 1) + ': ' + (answer === null ? 'no answer' : answer))),
      h('div', { class: 'quiet' }, 'row ' + r.row + (r.field ? ', ' + r.field : ''))));

  // Shows the section, once the voters have been weighed.
  Q.voters = async () => {
    const first = box.hidden ? await Q.api('voters?offset=0') : null;
    if (!first) return;
    const rows = h('div', { class: 'differing' }, ...first.rows.map(row)), more = h('button', { type: 'button' }, 'Show more');
    const update = () => { more.hidden = Boolean(window.QUORUM_REPORT) || rows.children.length >= first.differing; };
    more.addEventListener('click', async () => {
      more.disabled = true;
      try { rows.append(...(await Q.api('voters?offset=' + rows.children.length)).rows.map(row)); } finally { more.disabled = false; update(); }
    });
    update();
    box.replaceChildren(h('h2', null, 'Voters'), h('p', { class: 'quiet' }, 'The training data is ' + first.source + '.'), ...first.questions.map(question),
      ...(first.differing ? [h('h3', null, 'Rows on which they differ, with the fused label'), rows, more] : []));
    box.hidden = false;
  };
}
