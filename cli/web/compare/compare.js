// The judging page of `quorum compare`. The server decides which row is due; users' text is only ever set as text.
(() => {
  'use strict';
  const { $, image, alone } = Page, request = Page.client('api/sample', 'judgements');
  const WORDS = { improved: 'Improved', worse: 'Worse', cannot_tell: 'Cannot tell' };
  const KEYS = { arrowleft: 'left', l: 'left', arrowright: 'right', r: 'right', arrowup: 'both', b: 'both', arrowdown: 'neither', n: 'neither',
    u: 'undo', backspace: 'undo', enter: 'finish' };
  let state = null;

  async function show(next) {
    const { row, outcome, judged, size } = next;
    // Images come first, so that no answer is ever seen beside the previous row's.
    $('images').replaceChildren(...await Promise.all((row ? row.images : []).map(image)));
    state = next;
    $('count').textContent = judged + ' of ' + size + ' judged';
    Object.assign($('progress'), { max: size, value: judged });
    $('row').hidden = !row;
    $('done').hidden = Boolean(row || outcome);
    $('result').hidden = !outcome;
    $('tools').hidden = Boolean(outcome);
    $('undo').disabled = judged === 0;
    if (row) {
      $('about').textContent = row.name;
      $('question').textContent = row.question;
      for (const side of ['left', 'right']) $(side).firstChild.textContent = row[side];
    }
    if (outcome) {
      $('outcome').className = outcome.level;
      $('outcome').children[0].textContent = WORDS[outcome.level];
      const small = (textContent) => Object.assign(document.createElement('small'), { textContent });
      $('outcome').children[1].replaceChildren(outcome.finding, small('Evidence: ' + outcome.evidence), small('Next: ' + outcome.next));
    }
  }

  const send = (action) => alone(async () => show(await request(action)));

  function act(name) {
    if (!state || state.outcome) return;
    if (name === 'undo') send({ action: 'undo' });
    else if (name === 'finish') { if (!state.row) send({ action: 'finish' }); }
    else if (state.row) send({ action: 'judge', item: state.row.item, choice: name });
  }

  for (const name of new Set(Object.values(KEYS))) {
    $(name).addEventListener('click', (event) => {
      // After a mouse click, Enter must not repeat the choice.
      if (event.detail > 0) $(name).blur();
      if (event.detail < 2 || name === 'undo') act(name);
    });
  }
  addEventListener('keydown', (event) => {
    const name = KEYS[event.key.toLowerCase()];
    if (!name || event.ctrlKey || event.metaKey || event.altKey || (name === 'finish' && event.target.tagName === 'BUTTON')) return;
    event.preventDefault();
    if (!event.repeat) act(name);
  });
  // A restarted command prints the same address with a new token.
  addEventListener('hashchange', () => send());
  send();
})();
