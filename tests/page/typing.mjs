// Types values into the fields of a review in headless Chromium.
// From the repository's root: node typing.mjs DIR [SHOTS_DIR]
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { COORDINATOR, check, inBrowser, serve } from './browser.mjs';

const [dir, shots] = process.argv.slice(2);
const read = (file) => readFileSync(file, 'utf8').trim().split('\n').map((line) => JSON.parse(line));

mkdirSync(`${dir}/photos`);
read('tests/fixtures/answers/options.jsonl').slice(0, 2).forEach((row, at) => {
  writeFileSync(`${dir}/photos/${at}.png`, Buffer.from(row.image.replace(/^data:.*?,/, ''), 'base64'));
});
const properties = { total: { type: ['number', 'null'] }, shop: { type: 'string' }, paid: { type: 'boolean' } };
writeFileSync(`${dir}/schema.json`, JSON.stringify({ properties }));
// The confidences set the order: both totals, a boolean, a shop, and the rest.
writeFileSync(`${dir}/ocr.csv`, `image,total,total_confidence,paid,paid_confidence,shop,shop_confidence
0.png,3.99,0.1,yes,0.3,Acme,0.4
1.png,7.25,0.2,yes,0.5,Bolt,0.6
`);
const options = [`--data=${dir}/photos`, `--schema=${dir}/schema.json`, `--voter=${dir}/ocr.csv`, `--to=${dir}/labels.jsonl`];
execFileSync(COORDINATOR, ['label', ...options], { stdio: 'pipe' });

await inBrowser(shots, async (page, complaints, shot) => {
  const { keyboard } = page;
  const devtools = await page.context().newCDPSession(page);
  const labelled = (n) => page.getByText(`${n} of 6 fields checked`).waitFor();
  const box = () => page.locator('#other').inputValue();
  const press = async (...keys) => { for (const key of keys) await keyboard.press(key); };
  const shownKeys = async () => (await page.locator('kbd:visible').allTextContents()).join();
  const openField = async (name) => {
    await page.locator('#fields button', { hasText: name }).click();
    await page.locator('#fields [aria-pressed=true]', { hasText: name }).waitFor();
  };

  // Every action that changes something is recorded, and waits for `gate`.
  const sent = [];
  let gate = Promise.resolve();
  await page.route('**/api/review', async (route) => {
    const { action, answer } = route.request().postDataJSON() ?? {};
    if (['label', 'skip', 'undo'].includes(action)) sent.push(action === 'label' ? String(answer) : action);
    await gate;
    await route.continue();
  });
  const takeSent = () => sent.splice(0).join();
  async function whileServerWaits(act) {
    let release;
    gate = new Promise((resolve) => { release = resolve; });
    await act();
    release();
  }
  async function undoTo(n) {
    await press('Control+z');
    await labelled(n);
    takeSent();
  }

  const review = await serve('review', `${dir}/labels.jsonl`, '--random=0');
  await page.goto(review.url);
  await labelled(0);
  await shot('typing-number');
  check(await shownKeys() === 'Esc,PgDn,PgUp,↑,↓,Enter,Del,→,Ctrl Z', 'a number shows no character as a key');

  for (const value of ['-12.5', '.5', '+3', '$4', '€4', '(4.20)', '١٢', '１２', '1/2', ' 7']) {
    await keyboard.type(value);
    check(await box() === value, `\`${value}\` is typed whole`);
    await press('Escape');
  }
  await page.locator('#images').click();
  await devtools.send('Input.imeSetComposition', { text: 'に', selectionStart: 1, selectionEnd: 1 });
  await devtools.send('Input.dispatchKeyEvent', { type: 'rawKeyDown', key: 'Enter', windowsVirtualKeyCode: 229 });
  await keyboard.insertText('二');
  check(await box() === '二', 'an input method composes from its first key, also after a click on the image');
  await press('Escape');
  await page.locator('#finish').focus();
  await press('Shift+Numpad1');
  await devtools.send('Input.dispatchKeyEvent', { type: 'keyDown', key: '€', text: '€', modifiers: 1 });
  check(await box() === '1€', 'the number pad and Alt type, wherever the focus is');
  await press('Backspace', 'Backspace', 'Backspace', 'Delete', 'ArrowLeft', 'ArrowRight', 'Escape', 'Numpad6', 'NumpadDecimal');
  check(takeSent() === '', 'neither typing nor editing decides anything');

  await keyboard.type('9 or 8');
  await press('Enter');
  await page.locator('#error').waitFor();
  check(await box() === '9 or 8', 'a refused value stays in the box');
  await press('Escape');
  takeSent();

  await press('ArrowDown');
  check(await page.locator('#none.marked').count() === 1, 'the arrows mark "Absent"');
  await press('Enter');
  await labelled(1);
  check(takeSent() === 'null', 'Enter saves what is marked');
  await undoTo(0);
  await press('Enter');
  await labelled(1);
  check(takeSent() === '3.99', 'Enter alone accepts the reading');
  await undoTo(0);

  await keyboard.type('8.99');
  await shot('typing-typed');
  await whileServerWaits(async () => {
    await press('Enter');
    await keyboard.type('12');
    await press('Enter');
  });
  await labelled(1);
  await keyboard.type('.50');
  check(await box() === '12.50' && takeSent() === '8.99', 'text that is typed during a request waits in the next field');
  await whileServerWaits(async () => {
    await press('Enter');
    await keyboard.type('1');
  });
  await labelled(2);
  await keyboard.type('2');
  check(await box() === '12' && takeSent() === '12.50', 'such text decides nothing in a boolean either');

  await press('Escape');
  check(await shownKeys() === 'Esc,↓,+,1,Enter,2,/,-,→,Ctrl Z', 'a boolean keeps its keys');
  await whileServerWaits(async () => {
    await press('2');
    await keyboard.type('7-');
  });
  await labelled(3);
  await keyboard.type('Eleven');
  check(await box() === '7-Eleven' && takeSent() === 'no', 'a value may follow a digit key at once');
  await press('Enter');
  await labelled(4);

  await openField('shop');
  await keyboard.type('/dev');
  await keyboard.insertText('x'.repeat(300));
  check(await box() === '/dev' + 'x'.repeat(300), 'a text may begin with a slash, and be long');
  await press('Escape', 'PageDown');
  await page.locator('#grid').waitFor();
  check(complaints.length === 1, `the console has only the refusal: ${complaints}`);
  await page.locator('#finish').click();
  await page.getByText('The review is saved').waitFor();
  const [first, second] = read(`${dir}/labels.jsonl`);
  check([first.total, second.total, first.paid, first.shop].join() === '8.99,12.5,false,7-Eleven', 'the typed values are saved');
});
