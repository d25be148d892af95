// The judging page of `coordinator compare`. The server decides which row is due; users' text is only ever set as text.
(() => {
  'use strict';
  const $ = (id) => document.getElementById(id);
  const WORDS = { improved: 'Improved', worse: 'Worse', cannot_tell: 'Cannot tell' };
  const KEYS = { arrowleft: 'left', l: 'left', arrowright: 'right', r: 'right', arrowup: 'both', b: 'both', arrowdown: 'neither', n: 'neither',
    u: 'undo', backspace: 'undo', enter: 'finish' };
  const PATIENCE_MS = 30000, SMALL_PIXELS = 128;
  let state = null, busy = false;

  async function image(url) {
    const img = Object.assign(new Image(), { src: url, alt: 'The image that the question is about' });
    await img.decode().catch(() => { img.alt = 'This browser cannot show the image'; });
    img.classList.toggle('small', img.naturalHeight < SMALL_PIXELS);
    return img;
  }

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
      $('question').textContent = row.question;
      for (const side of ['left', 'right']) $(side).firstChild.textContent = row[side];
    }
    if (outcome) {
      $('outcome').className = outcome.level;
      $('outcome').children[0].textContent = WORDS[outcome.level];
      $('outcome').children[1].textContent = outcome.line;
    }
  }

  // One request at a time: a key that is pressed meanwhile would judge a row that nobody has seen.
  async function send(action) {
    if (busy) return;
    busy = true;
    let error = '';
    try {
      const headers = { authorization: 'Bearer ' + encodeURIComponent(location.hash.slice(1)), 'content-type': 'application/json' };
      const post = action ? { method: 'POST', body: JSON.stringify(action) } : {};
      const reply = await fetch('api/sample', { headers, signal: AbortSignal.timeout(PATIENCE_MS), ...post });
      if (reply.ok) await show(await reply.json()); else error = await reply.text();
    } catch {
      error = 'The command does not answer. Earlier judgements are saved: repeat the command, and open the address that it prints.';
    }
    $('error').hidden = !error;
    $('error').textContent = error;
    busy = false;
  }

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
