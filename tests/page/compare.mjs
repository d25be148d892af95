// Judges a comparison in headless Chromium, as a user would.
// From the repository's root, with a finished run in DIR/run: node compare.mjs DIR [SHOTS_DIR]
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { COORDINATOR, check, inBrowser, serve } from './browser.mjs';

const [dir, shots] = process.argv.slice(2);
const SIZE = 12, MARKUP = '<img src=x onerror=alert(1)>';
const read = (file) => readFileSync(file, 'utf8').trim().split('\n').map((line) => JSON.parse(line));
const write = (file, rows) => writeFileSync(file, rows.map((row) => JSON.stringify(row) + '\n').join(''));

// The start model's answers are given, so that they can be recognised, and hold markup.
const digits = read('tests/fixtures/answers/options.jsonl');
const rows = Array.from({ length: 15 }, (_, at) => ({ image: digits[at % 5].image, question: `<b>${at}</b> ${digits[at % 5].question}` }));
write(`${dir}/questions.jsonl`, rows);
execFileSync(COORDINATOR, ['answer', '--config=tests/configs/small.toml', `--data=${dir}/questions.jsonl`, `--to=${dir}/start.jsonl`], { stdio: 'pipe' });
write(`${dir}/start.jsonl`, read(`${dir}/start.jsonl`).map((row) => ({ ...row, answer: MARKUP })));

const compare = () => serve('compare', `${dir}/run`, `--data=${dir}/questions.jsonl`, `--start-answers=${dir}/start.jsonl`, `--judgements=${SIZE}`, '--json');

await inBrowser(shots, async (page, complaints, shot) => {
  const judged = (n) => page.getByText(`${n} of ${SIZE} judged`, { exact: true }).waitFor();
  const press = async (key, n) => { await page.keyboard.press(key); await judged(n); };
  const startIsLeft = async () => (await page.locator('#left span').textContent()) === MARKUP;

  const first = await compare();
  await page.goto(first.url.split('#')[0]);
  await page.getByText('no valid token').waitFor();
  check(await page.locator('#row').isHidden(), 'without the token, no row is shown');
  complaints.length = 0;
  await page.goto(first.url);
  await judged(0);
  const question = await page.locator('#question').textContent();
  check(question.startsWith('<b>') && await page.locator('#question *, .answer span *').count() === 0, 'markup stays text');
  check(await page.locator('#images img').evaluate((img) => img.naturalWidth > 0 && img.clientHeight > 200), 'the image is large');
  await shot('compare-light');
  await press('ArrowUp', 1);
  await press('u', 0);
  check((await page.locator('#question').textContent()) === question, 'undo returns to the row');
  await press('b', 1);
  await page.locator('#neither').click();
  await judged(2);
  await press('ArrowDown', 3);
  check(complaints.length === 0, 'the console is silent ' + complaints.join(' | '));

  first.child.kill('SIGKILL');
  await first.printed;
  await page.keyboard.press('l');
  await page.getByText('Earlier judgements are saved').waitFor();
  complaints.length = 0;
  const second = await compare();
  await page.goto(second.url);
  await judged(3);
  check(await page.locator('#error').isHidden(), 'a killed command goes on where it was');
  await page.emulateMedia({ colorScheme: 'dark' });
  await page.setViewportSize({ width: 390, height: 844 });
  check(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), 'nothing is wider than a phone');
  await shot('compare-phone');
  await page.emulateMedia({ colorScheme: 'light' });
  await page.setViewportSize({ width: 1100, height: 800 });
  for (let n = 4; n <= SIZE; n++) await press((await startIsLeft() ? ['ArrowLeft', 'l'] : ['ArrowRight', 'r'])[n % 2], n);
  check(await page.locator('#result').isHidden() && await page.locator('#undo').isVisible(), 'the last judgement can still be undone');
  await shot('compare-done');
  await page.keyboard.press('Enter');
  await page.locator('#outcome.worse').waitFor();
  const result = JSON.parse(await second.printed);
  check(result.wins === 0 && result.losses >= SIZE - 3 && result.losses <= SIZE - 2, `the keys chose the start model: ${result.losses} losses`);
  check((await page.locator('#outcome span').textContent()).startsWith(`${result.outcome.finding}Evidence: ${result.outcome.evidence}`), 'page and terminal agree: ' + result.outcome.finding);
  await shot('compare-result');
  check(complaints.length === 0, 'the console is silent ' + complaints.join(' | '));
});
