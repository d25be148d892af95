// Reviews the fields of `label --schema` in headless Chromium.
// From the repository's root: node fields.mjs DIR [SHOTS_DIR]
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { COORDINATOR, check, inBrowser, serve } from './browser.mjs';

const [dir, shots] = process.argv.slice(2);
const read = (file) => readFileSync(file, 'utf8').trim().split('\n').map((line) => JSON.parse(line));

mkdirSync(`${dir}/photos`);
read('tests/fixtures/answers/options.jsonl').slice(0, 2).forEach((row, at) => {
  writeFileSync(`${dir}/photos/${at}.png`, Buffer.from(row.image.replace(/^data:.*?,/, ''), 'base64'));
});
const properties = { shop: { type: 'string' }, date: { type: ['string', 'null'], format: 'date' }, total: { type: 'number' } };
writeFileSync(`${dir}/schema.json`, JSON.stringify({ properties }));
writeFileSync(`${dir}/ocr.csv`, 'image,shop,date,total,total_confidence\n0.png,<b>Acme</b>,25/12/18,9.00,0.4\n1.png,Bolt,26/12/18,12.50,0.6\n');
const options = [`--data=${dir}/photos`, `--schema=${dir}/schema.json`, `--voter=${dir}/ocr.csv`, `--to=${dir}/labels.jsonl`];
execFileSync(COORDINATOR, ['label', ...options], { stdio: 'pipe' });

await inBrowser(shots, async (page, complaints, shot) => {
  const labelled = (n) => page.getByText(`${n} of 6 fields checked`).waitFor();
  const review = await serve('review', `${dir}/labels.jsonl`, '--random=0');
  await page.goto(review.url);
  await labelled(0);
  check((await page.locator('#fields b').allTextContents()).join() === 'total,shop,date', 'the most doubtful field comes first');
  check(await page.locator('#fields span *').count() === 0, 'markup stays text');
  await shot('fields-first');

  await page.locator('#fields button', { hasText: 'date' }).click();
  await page.locator('#question', { hasText: 'What is the date?' }).waitFor();
  await page.keyboard.press('Delete');
  await labelled(1);
  await page.locator('#question', { hasText: 'What is the total?' }).waitFor();
  check(await page.locator('#fields .yours span').textContent() === 'absent', 'another field can be marked absent');

  await page.keyboard.press('/');
  await page.keyboard.type('12');
  await page.keyboard.press('Enter');
  await labelled(2);
  check(complaints.length === 0, 'the console has no complaint');
  await page.setViewportSize({ width: 420, height: 800 });
  check(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), 'the fields fit a narrow window');
  await shot('fields-narrow');
  await page.locator('#finish').click();
  await page.getByText('The review is saved').waitFor();
  const [first] = read(`${dir}/labels.jsonl`);
  check(first.total === 12 && first.date === null, 'a typed value is saved as it is, although another begins alike');
});
