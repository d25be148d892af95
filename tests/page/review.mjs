// Reviews a run of `label` in headless Chromium, by keyboard alone. From the repository's root: node review.mjs DIR [SHOTS_DIR]
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { COORDINATOR, check, inBrowser, serve } from './browser.mjs';

const [dir, shots] = process.argv.slice(2);
const MARKUP = '<img src=x onerror=alert(1)>', ROWS = 240, NAMES = ['zero', 'one', 'two', 'three', 'four', 'five', 'six', 'seven', 'eight', 'nine', MARKUP];
const read = (file) => readFileSync(file, 'utf8').trim().split('\n').filter(Boolean).map((line) => JSON.parse(line));
const write = (file, rows) => writeFileSync(file, rows.map((row) => JSON.stringify(row) + '\n').join(''));
const journal = () => read(`${dir}/labels.jsonl.run/review/labels.jsonl`);

// Bytes after a PNG's end make the images distinct. The file's answers are less sure the earlier the row.
const digits = read('tests/fixtures/answers/options.jsonl').map((row) => Buffer.from(row.image.replace(/^data:.*?,/, ''), 'base64'));
const rows = Array.from({ length: ROWS }, (_, at) => {
  writeFileSync(`${dir}/${at}.png`, Buffer.concat([digits[at % 5], Buffer.from([at])]));
  return { id: `<i>${at}</i>`, image: `${at}.png`, question: '<b>Which digit?</b>', label: NAMES[at % 3], probabilities: { [NAMES[at % 3]]: 0.51 + at / 800, [MARKUP]: 0.49 - at / 800 } };
});
write(`${dir}/rows.jsonl`, rows);
writeFileSync(`${dir}/choices.json`, JSON.stringify(NAMES));
execFileSync(COORDINATOR, ['label', `--data=${dir}/rows.jsonl`, `--voter=${dir}/rows.jsonl`, `--choices=${dir}/choices.json`, '--set=pool.prior=0', `--to=${dir}/labels.jsonl`], { stdio: 'pipe' });

await inBrowser(shots, async (page, complaints, shot) => {
  const labelled = (n) => page.getByText(`${n} of ${ROWS} rows labelled`).waitFor();
  const press = async (key, n) => { await page.keyboard.press(key); await labelled(n); };
  const name = () => page.locator('#about').textContent();
  const showing = (text) => page.locator('#about', { hasText: text }).waitFor();
  const last = () => journal().at(-1);

  const first = await serve('review', `${dir}/labels.jsonl`);
  await page.goto(first.url.split('#')[0]);
  await page.getByText('no valid token').waitFor();
  check(await page.locator('#row').isHidden(), 'without the token, no row is shown');
  complaints.length = 0;
  await page.goto(first.url);
  await labelled(0);
  check(await name() === '<i>0</i>', 'the most doubtful row comes first');
  check(await page.locator('#about *, #question *, #options span *').count() === 0 && await page.locator('#options span').nth(1).textContent() === MARKUP, 'markup stays text');
  await shot('review-first');
  await press('2', 1);
  check(last().answer === MARKUP && last().shown === 'zero', 'a number key gives its answer');
  await press('ArrowLeft', 0);
  check(await name() === '<i>0</i>' && journal().length === 0, 'undo returns to the row');
  await page.keyboard.type('ei');
  await shot('review-typing');
  await press('Enter', 1);
  check(last().answer === 'eight', 'typing finds a listed answer');
  for (const [keys, saved] of [[[], 'seven'], [['ArrowDown'], 'sveen']]) {
    await page.keyboard.type('sveen');
    await page.keyboard.press('Enter');
    await page.getByText('Did you mean seven?').waitFor();
    check(journal().length === 1, 'a likely slip is not saved unasked');
    await shot('review-slip');
    for (const key of keys) await page.keyboard.press(key);
    await press('Enter', 2);
    check(last().answer === saved, `the person then chooses ${saved}`);
    await press('ArrowLeft', 1);
  }
  await page.keyboard.type('yes');
  await page.keyboard.press('Enter');
  await page.getByText('Choose another answer').waitFor();
  await page.keyboard.press('Enter');
  await page.locator('#error').waitFor({ state: 'hidden' });
  check(journal().length === 1, 'pressing Enter twice makes no class of a mark');
  await page.keyboard.type('twelve 2');
  await press('Enter', 2);
  check(last().answer === 'twelve 2', 'typing adds a new answer');
  await page.keyboard.type('tw');
  await page.keyboard.press('ArrowDown');
  await press('Enter', 3);
  check(last().answer === 'twelve 2', 'a new answer is then offered');
  await press('-', 4);
  check(last().answer === null && !last().skipped && last().origin === 'random', 'none of these, on a row that was drawn at random');
  const skipped = await name();
  await page.keyboard.press('ArrowRight');
  await page.locator('#about', { hasNotText: skipped }).waitFor();
  check(last().skipped, 'a row can be skipped');
  for (let n = 5; n <= 36; n++) await press('1', n);
  check(/^About \d+ errors? left \(95 % interval: \d+ to \d+\)$/.test(await page.locator('#errors').textContent()), 'the page estimates the errors left');

  await page.keyboard.press('ArrowDown');
  await page.locator('#tiles-of button').nth(3).locator('img').waitFor();
  const sure = (await page.locator('#tiles-of button').allTextContents()).map(parseFloat).filter(Number.isFinite);
  check(sure.length > 3 && sure.every((p, at) => at === 0 || sure[at - 1] <= p), 'the grid has the least sure first');
  await shot('review-grid');
  const second = await page.locator('#tiles-of button').nth(1).getAttribute('title');
  await page.keyboard.press('ArrowRight');
  await page.keyboard.press('Enter');
  await page.getByText('Leave as it is').waitFor();
  await page.keyboard.type('nine');
  await press('Enter', 37);
  check(last().id === second && last().answer === 'nine' && last().origin === 'picked' && await page.locator('#grid').isVisible(), 'an image of the grid is corrected');
  const group = await page.locator('#group').inputValue();
  await page.keyboard.press('ArrowUp');
  await page.keyboard.press('End');
  await page.waitForFunction(() => document.querySelectorAll('#tiles-of button').length === 1);
  check(await page.locator('#group').inputValue() !== group, 'the grid shows another answer');
  await page.keyboard.press('Escape');
  await page.locator('#row').waitFor();
  check(complaints.length === 0, 'the console is silent ' + complaints.join(' | '));

  const due = await name();
  first.child.kill('SIGKILL');
  await first.printed;
  await page.keyboard.press('1');
  await page.getByText('Earlier decisions are saved').waitFor();
  const again = await serve('review', `${dir}/labels.jsonl.run`);
  await page.goto(again.url);
  await labelled(37);
  await showing(due);
  await page.setViewportSize({ width: 420, height: 800 });
  await page.emulateMedia({ colorScheme: 'dark' });
  check(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), 'a killed review goes on, and fits a narrow window');
  await shot('review-narrow');
  for (let tabs = 0; tabs < 30 && await page.evaluate(() => document.activeElement.id) !== 'finish'; tabs++) await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await page.getByText('The review is saved').waitFor();
  await shot('review-finished');
  check(read(`${dir}/labels.jsonl`).filter((row) => row.source === 'a person').length === 37, 'finishing updates the labels');
  check((await again.printed).includes('--known-labels'), 'finishing ends the command, which names the next step');
});
