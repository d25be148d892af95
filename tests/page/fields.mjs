// Reviews the manual's invoice by keyboard in headless Chromium, at the widths of a laptop and of a phone.
// From the repository's root: node fields.mjs DIR [SHOTS_DIR]
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { COORDINATOR, check, inBrowser, serve } from './browser.mjs';

const [dir, shots] = process.argv.slice(2);
const inputs = ['docs/invoice/invoices', '--schema=docs/invoice/invoice.json', ...[...'abc'].map((name) => `--voter=docs/invoice/${name}.jsonl`)];

await inBrowser(shots, async (page, complaints, shot) => {
  const { keyboard } = page;
  const press = async (...keys) => { for (const key of keys) await keyboard.press(key); };
  const focused = () => page.locator(':focus').inputValue();
  const isInside = (inner, outer) => page.evaluate((selectors) => {
    const [a, b] = selectors.map((selector) => document.querySelector(selector).getBoundingClientRect());
    return a.top >= b.top && a.bottom <= b.bottom && a.left >= b.left && a.right <= b.right + 1;
  }, [inner, outer]);

  for (const [name, width, height] of [['laptop', 1280, 720], ['phone', 390, 780]]) {
    const labels = `${dir}/${name}.jsonl`;
    execFileSync(COORDINATOR, ['label', ...inputs, `--to=${labels}`], { stdio: 'pipe' });
    await page.setViewportSize({ width, height });
    await page.goto((await serve('review', labels)).url);
    await page.locator('mark').waitFor();
    await shot(`form-${name}`);
    check((await page.locator('#fields b').allTextContents()).join() === 'number,date,vendor.name,vendor.vat_id,items,total', 'the fields are in the schema’s order');
    check(await focused() === '168.4' && await isInside(':focus', '#fields'), 'the first dispute has the focus');
    check(await isInside('mark', '#images'), 'its value is shown on the page');
    check(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth) && await isInside('#confirm-form', 'main'), `the form fits a ${name}`);

    await press('ArrowDown');
    check(await focused() === '163.4', 'an arrow takes the next reading');
    await press('Tab', 'Space', 'Alt+ArrowDown', 'Space', 'Control+Enter');
    await keyboard.type('<b>Pen</b>');
    await press('Tab', 'Tab');
    await keyboard.type('2 or 3');
    await press('Enter');
    check(await page.locator(':focus.disputed').count() === 1, 'Enter goes to the next dispute');
    await page.locator('#confirm-form').click();
    await page.locator('#error').waitFor();
    check(await focused() === '2 or 3', 'a refused cell gets the focus');
    await keyboard.type('2.50');

    await page.locator('.list p select').focus();
    await press('c');
    check(await page.locator('.list tbody tr').count() === 3, 'one voter’s list can be taken');
    await press('Home');
    check(await page.locator('.list tbody tr').count() === 6, 'going back to the vote keeps its edits');
    await press('Alt+ArrowUp');
    await page.locator('.sheet:nth-child(2) mark').waitFor();
    check(await focused() === '1514.7' && await isInside('mark', '#images'), 'the total is shown on the second page');
    await shot(`form-${name}-edited`);

    await press('Enter');
    check(await page.locator(':focus.disputed').count() === 1, 'after the last dispute, Enter goes to one that was passed over');
    await page.locator('#confirm-form').click();
    await page.getByText('6 of 6 fields checked, 1 corrected').waitFor();
    await press('Control+z');
    await page.getByText('0 of 6 fields checked').waitFor();
    check(await page.locator('.list tbody tr').count() === 6, 'Undo brings back what was typed');
    await page.getByLabel('number').press('ArrowDown');
    check(await focused() !== '', 'an arrow does not empty a value on which all agree');
    const disputes = await page.locator('#fields .disputed:not([tabindex="-1"])').count();
    await press(...Array(disputes).fill('Enter'));
    check(await page.getByText('0 of 6 fields checked').isVisible(), 'Enter confirms nothing before the last dispute');
    await press('Enter');
    await page.getByText('6 of 6 fields checked, 1 corrected').waitFor();
    await page.locator('#finish').press('Enter');
    await page.getByText('The review is saved').waitFor();
    const { items } = JSON.parse(readFileSync(labels, 'utf8'));
    check(items.map((item) => item.amount).join() === '98,163.4,386.25,2.5,876', 'rows are edited, removed, restored and added');
  }
  check(complaints.length === 0, `the console has no complaint: ${complaints}`);
});
