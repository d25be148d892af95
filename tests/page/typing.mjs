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
// The second image has more doubt in all, although the first has the most doubtful field.
writeFileSync(`${dir}/ocr.csv`, `image,total,total_confidence,paid,paid_confidence,shop,shop_confidence
0.png,7.25,0.1,yes,1,Bolt,1
1.png,3.99,0.5,yes,0.5,Acme,0.5
`);
const options = [`--data=${dir}/photos`, `--schema=${dir}/schema.json`, `--voter=${dir}/ocr.csv`, `--to=${dir}/labels.jsonl`];
execFileSync(COORDINATOR, ['label', ...options], { stdio: 'pipe' });

await inBrowser(shots, async (page, complaints, shot) => {
  const { keyboard } = page;
  const devtools = await page.context().newCDPSession(page);
  const labelled = (n) => page.getByText(`${n} of 6 fields checked`).waitFor();
  const box = () => page.locator(':focus').inputValue();
  const press = async (...keys) => { for (const key of keys) await keyboard.press(key); };

  const review = await serve('review', `${dir}/labels.jsonl`, '--random=0');
  await page.goto(review.url);
  await labelled(0);
  await shot('typing-number');
  check(await box() === '3.99', 'the most doubtful document comes first');
  await press('Enter', 'Enter', 'Enter');
  await labelled(3);
  await press('Control+z');
  await labelled(0);

  for (const value of ['-12.5', '.5', '+3', '$4', '€4', '(4.20)', '١٢', '１２', '1/2', ' 7']) {
    await keyboard.type(value);
    check(await box() === value, `\`${value}\` replaces the value whole`);
    await press('Tab', 'Shift+Tab');
  }
  await page.locator('#images').click();
  await devtools.send('Input.imeSetComposition', { text: 'に', selectionStart: 1, selectionEnd: 1 });
  await devtools.send('Input.dispatchKeyEvent', { type: 'rawKeyDown', key: 'Enter', windowsVirtualKeyCode: 229 });
  await keyboard.insertText('二');
  check(await box() === '二', 'an input method composes from its first key, also after a click on the image');
  await press('ArrowDown', 'ArrowUp');
  check(await box() === '二', 'what was typed stays among the readings');

  let question = '';
  page.once('dialog', (dialog) => { question = dialog.message(); dialog.dismiss(); });
  await page.locator('#finish').click();
  check(question.includes('without saving'), 'changes are not lost unasked');

  await page.getByLabel('total').focus();
  await keyboard.type('8.99');
  await press('Tab');
  await press('a', 'Shift+Enter', 'b', 'ArrowUp', 'c');
  check(await box() === 'ac\nb', 'an arrow moves the caret among the lines of a text');
  await press('Control+a');
  await keyboard.type('7-Eleven');
  await press('Tab', 'n', 'Enter');
  await labelled(3);
  await page.locator('#skip-form').click();
  await page.getByText('You have seen every document.').waitFor();

  await press('ArrowDown');
  await page.locator('#tiles-of button', { hasText: '0.png' }).press('Enter');
  await page.locator('#form').waitFor();
  await press('Delete', 'Enter');
  await labelled(6);
  check(complaints.length === 0, `the console has no complaint: ${complaints}`);
  await page.locator('#finish').click();
  await page.getByText('The review is saved').waitFor();
  const [first, second] = read(`${dir}/labels.jsonl`);
  check([second.total, second.paid, second.shop].join() === '8.99,false,7-Eleven', 'the typed values are saved');
  check(first.total === null && first.source === 'a person', 'a document opens from the grid, and a cleared field is absent');

  writeFileSync(`${dir}/codes.csv`, 'image,label\n0.png,undamaged\n1.png,undamaged\n');
  execFileSync(COORDINATOR, ['label', `${dir}/photos`, '--question=What?', `--voter=${dir}/codes.csv`, `--to=${dir}/codes.jsonl`], { stdio: 'pipe' });
  const { url } = await serve('review', `${dir}/codes.jsonl`);
  await page.goto(url);
  await page.locator('#options button').first().waitFor();
  await keyboard.type('aged');
  await press('Enter');
  await page.locator('#count', { hasText: /^1 of/ }).waitFor();
  const otherTab = await page.context().browser().newPage();
  await otherTab.goto(url);
  await otherTab.locator('#options button', { hasText: 'undamaged' }).click();
  await otherTab.getByText('You have seen every').waitFor();
  await page.locator('#undo').click();
  await page.getByText('changed in another tab').waitFor();
  await otherTab.locator('#finish').click();
  await otherTab.getByText('The review is saved').waitFor();
  const codes = read(`${dir}/codes.jsonl`);
  check(codes.some(({ label }) => label === 'aged'), 'without a list, a typed answer is not completed to a longer one');
  check(codes.every(({ source }) => source === 'a person'), 'a tab cannot undo a decision that it has not seen');
});
