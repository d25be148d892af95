// What the pages of `compare` and `review` share: requests with the token, and images.
'use strict';
const Page = (() => {
  const $ = (id) => document.getElementById(id);
  const TIMEOUT_MS = 30000, SMALL_PIXELS = 128;
  // The step that is under way.
  let busy = null;

  async function image(url) {
    const img = Object.assign(new Image(), { src: url, alt: 'The image that the question is about' });
    await img.decode().catch(() => { img.alt = 'This browser cannot show the image'; });
    img.classList.toggle('small', img.naturalHeight < SMALL_PIXELS);
    return img;
  }

  // Returns a function that posts an action, or without one gets the state. `saved` names what a person has decided.
  const client = (api, saved) => async (action, timeout = TIMEOUT_MS) => {
    const headers = { authorization: 'Bearer ' + encodeURIComponent(location.hash.slice(1)), 'content-type': 'application/json' };
    const post = action ? { method: 'POST', body: JSON.stringify(action) } : {};
    const reply = await fetch(api, { headers, signal: AbortSignal.timeout(timeout), ...post }).catch(() => {
      throw new Error(`The command does not answer. Earlier ${saved} are saved: repeat the command, and open the address that it prints.`);
    });
    if (!reply.ok) throw new Error(await reply.text());
    return reply.json();
  };

  // Does one step at a time, and shows its error: a key that is pressed meanwhile would decide a row that nobody has
  // seen.
  async function alone(step) {
    if (busy) return;
    busy = step().then(() => '', (failure) => failure.message);
    const error = await busy;
    $('error').hidden = !error;
    $('error').textContent = error;
    busy = null;
  }

  // Acts once the step that is under way has succeeded.
  async function afterStep(act) {
    const error = await busy;
    if (!error) act();
  }

  function element(tag, properties, ...children) {
    const made = Object.assign(document.createElement(tag), properties);
    made.append(...children);
    return made;
  }
  const percent = (share) => Math.round(100 * share) + ' %';
  // After a mouse click, Enter must not repeat the choice.
  const clicked = (act) => (event) => { if (event.detail > 0) event.currentTarget.blur(); if (event.detail < 2) act(); };

  return { $, image, client, alone, afterStep, element, percent, clicked };
})();
