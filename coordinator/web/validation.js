'use strict';
// The greedy responses that an evaluation has kept, beside their questions and labels.
{
  const h = Q.h;
  const box = document.getElementById('validation');
  const choice = document.getElementById('validation-step');
  const note = document.getElementById('validation-note');
  const table = document.getElementById('validation-table');

  function row(entry) {
    const sources = entry.images.map((hash) => Q.image(hash, '')).filter(Boolean);
    const images = sources.map((src) => h('img', { src, alt: 'image of row ' + entry.row, loading: 'lazy' }));
    return h('tr', null,
      h('td', null, entry.row + (entry.set ? ', ' + entry.set : '')),
      h('td', { class: 'text' }, ...images, entry.question.replaceAll('<image>', '')),
      h('td', { class: 'text' }, entry.response),
      h('td', null, entry.answer ?? 'no answer'),
      h('td', null, entry.label),
      h('td', null, entry.correct ? 'right' : 'wrong'));
  }

  async function show() {
    if (!box.open || !choice.value) return;
    const step = choice.value;
    const { responses } = await Q.api('evaluations/' + step);
    if (step !== choice.value) return;
    note.textContent = responses.length ? 'The first responses of this step. The run’s eval-*.jsonl files have as many as checkpoint.texts_mb has room for.' : 'No responses were kept (checkpoint.texts_mb).';
    const headings = ['Row', 'Question', 'Greedy response', 'Answer', 'Label', 'Grade'].map((text) => h('th', null, text));
    table.replaceChildren(h('thead', null, h('tr', null, ...headings)), h('tbody', null, ...responses.map(row)));
  }

  const refresh = () => show().catch((error) => { note.textContent = error.message; });
  box.addEventListener('toggle', refresh);
  choice.addEventListener('change', refresh);

  // Lists the evaluated steps. Until the section is opened, the newest is chosen.
  Q.offerResponses = (steps) => {
    if (choice.options.length === steps.length) return;
    const chosen = box.open ? choice.value : '';
    choice.replaceChildren(...steps.map((step) => h('option', { value: step }, String(step))));
    choice.value = steps.includes(Number(chosen)) && chosen ? chosen : String(steps.at(-1));
    if (choice.value !== chosen) refresh();
  };
}
