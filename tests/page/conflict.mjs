// Gives one cell of the manual's invoice different values in the file and in the form, in headless Chromium.
// From the repository's root: node conflict.mjs DIR [SHOTS_DIR]
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { COORDINATOR, check, inBrowser, serve } from './browser.mjs';

const [dir, shots] = process.argv.slice(2);
const inputs = ['docs/invoice/invoices', '--schema=docs/invoice/invoice.json', ...[...'abc'].map((name) => `--voter=docs/invoice/${name}.jsonl`)];
const labels = `${dir}/labels.jsonl`;
execFileSync(COORDINATOR, ['label', ...inputs, `--to=${labels}`], { stdio: 'pipe' });

await inBrowser(shots, async (page, complaints, shot) => {
  await page.goto((await serve('review', labels)).url);
  await page.locator('mark').waitFor();
  writeFileSync(labels, readFileSync(labels, 'utf8').replace('168.4', '777').replace('119.85', '33'));
  await page.keyboard.type('888');
  await page.locator('#confirm-form').click();

  await page.locator('#conflict').waitFor();
  await shot('conflict');
  const differences = await page.locator('#differences li').allTextContents();
  check(differences.length === 1 && ['777', '888'].every((value) => differences[0].includes(value)), `the page shows both values: ${differences}`);
  check(await page.locator(':focus').inputValue() === '888', 'the cell in conflict has the focus');
  for (let presses = 0; presses < 3; presses++) await page.keyboard.press('Enter');
  await page.waitForTimeout(1000);
  check(await page.locator('#conflict').isVisible(), 'Enter alone settles nothing');
  await page.keyboard.press('ArrowDown');
  await page.locator('#confirm-form').click();
  await page.locator('#conflict').waitFor({ state: 'hidden' });

  await page.locator('#finish').click();
  await page.getByText('The review is saved').waitFor();
  const { items, error } = JSON.parse(readFileSync(labels, 'utf8'));
  check(items.map((item) => item.amount).join() === '98,777,33,876' && !error, 'the chosen value and the other edit are in the file');
  check(complaints.length === 0, `the console has no complaint: ${complaints}`);
});
