// Opens the live page of a running coordinator in headless Chromium and checks what a user would look for.
// node page.mjs URL [SHOTS_DIR]
import { chromium } from 'playwright-core';
import { mkdirSync } from 'node:fs';

const [url, shots] = process.argv.slice(2);
const fail = (text) => { console.error('FAILED: ' + text); process.exitCode = 1; };
const check = (ok, text) => (ok ? console.log('ok  ' + text) : fail(text));
const flags = ['--no-sandbox', '--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM || '/usr/bin/chromium', args: flags });
const page = await browser.newPage({ viewport: { width: 1280, height: 900 }, colorScheme: 'light' });
const complaints = [];
page.on('console', (m) => { if (['error', 'warning'].includes(m.type())) complaints.push(m.text()); });
page.on('pageerror', (e) => complaints.push(e.message));
const until = async (what, seconds, test, argument) => {
  const began = Date.now();
  try { await page.waitForFunction(test, argument, { timeout: seconds * 1000, polling: 100 }); check(true, `${what} (${((Date.now() - began) / 1000).toFixed(1)} s)`); return true; }
  catch { fail(`${what}: not within ${seconds} s`); return false; }
};

try {
  await page.goto(url);
  await until('the page connects', 10, () => document.getElementById('link').textContent.includes('live'));
  const bytes = await page.evaluate(() => performance.getEntriesByType('navigation').concat(performance.getEntriesByType('resource'))
    .filter((e) => !e.name.includes('/api/')).reduce((sum, e) => sum + e.encodedBodySize, 0));
  check(bytes > 50000 && bytes <= 300000, `the page weighs ${Math.round(bytes / 1000)} KB, at most 300`);
  await until('a step is drawn', 240, () => Q.columns.step.length >= 2 && document.querySelectorAll('#curves canvas').length >= 6);
  const before = await page.evaluate(() => Q.columns.step.length);
  await until('the curves move', 60, (n) => Q.columns.step.length > n, before);
  await until('the verdict has enough steps', 120, () => document.querySelector('#verdict b').textContent !== 'Starting');
  check((await page.locator('#verdict b').textContent()) !== 'Starting', 'the verdict is given: ' + (await page.locator('#verdict').textContent()));
  check((await page.locator('#outcome b').textContent()) === 'Measured so far', 'no gain is claimed before a second evaluation');

  // In every width, a label stays on one line with its number.
  for (const width of [390, 800, 1280]) {
    await page.setViewportSize({ width, height: 900 });
    const broken = await page.evaluate(() => [...document.querySelectorAll('.legend i, .tile b')].filter((element) => {
      const range = document.createRange();
      range.selectNodeContents(element);
      return new Set([...range.getClientRects()].map((box) => box.top)).size > 1;
    }).map((element) => element.textContent));
    check(broken.length === 0, `no figure wraps at ${width} pixels ${broken}`);
  }

  // A killed worker.
  const worker = await page.locator('#fleet tr[data-id="worker-1"] td').first().getAttribute('title');
  const pid = Number((worker || '').replace('process ', ''));
  check(pid > 1, `the fleet shows worker-1 as process ${pid}`);
  process.kill(pid, 'SIGKILL');
  await until('the fleet follows a killed worker', 5, (old) => {
    const row = document.querySelector('#fleet tr[data-id="worker-1"]');
    return row && (['gone', 'lost'].includes(row.className) || row.children[0].title !== old);
  }, worker);
  await until('and its successor', 15, (old) => {
    const row = document.querySelector('#fleet tr[data-id="worker-1"]');
    return row && row.className === 'here' && row.children[0].title !== old;
  }, worker);

  // A group that has a winner, as a tie has none.
  await page.locator('#list .group:has(.chip.used)').first().click();
  await until('a group opens with its responses', 5, () => document.querySelectorAll('#detail tbody tr').length > 1);
  await until('its image is visible', 5, () => [...document.querySelectorAll('#detail img')].some((i) => i.complete && i.naturalWidth > 0 && i.clientWidth > 20));
  await page.locator('#filters select[name=preset]').selectOption({ label: 'unanimous' });
  await until('the filter answers', 5, () => [...document.querySelectorAll('#list .chip')].every((c) => c.textContent === 'unanimous'));
  await page.locator('#filters select[name=preset]').selectOption({ index: 0 });
  check((await page.locator('#detail .votes').textContent()).includes('majority') && !(await page.locator('#detail').textContent()).includes('✓'), 'the winner is called majority');

  // The whole run is searched, by the row of the question that is open.
  const row = /row (\d+)/.exec(await page.locator('#detail .top').textContent())[1];
  await page.locator('#filters input[name=text]').fill('row ' + row);
  await until('the search finds the question', 5, () => location.hash.includes('text=') && document.querySelectorAll('#list .group').length >= 1 && document.getElementById('found').textContent.includes(' of '));
  check(await page.evaluate(() => document.querySelectorAll('#list .group').length) < 50, 'and nothing else');

  // The address names what is open: another visitor sees the same.
  const link = page.url();
  check(link.includes('group=') && link.includes('text='), 'the address names group and search: ' + link.split('#')[1]);
  const visitor = await browser.newPage({ viewport: { width: 1280, height: 900 } });
  await visitor.goto(link);
  await visitor.waitForFunction((n) => document.querySelector('#detail .top') && document.querySelector('#detail .top').textContent.includes('row ' + n + ' '), row, { timeout: 10000 });
  check((await visitor.locator('#filters input[name=text]').inputValue()) === 'row ' + row, 'the link is restored');
  await visitor.close();
  await page.locator('#filters input[name=text]').fill('');

  // The charts: explained, zoomed, smoothed, over time, and as a table.
  const charts = await page.locator('.chart h3').allTextContents();
  for (const title of ['Loss', 'Learning rate', 'Clip fraction', 'Truncated', 'Response length']) check(charts.some((c) => c.startsWith(title)), 'a chart of ' + title);
  const first = page.locator('.chart').first();
  await first.locator('h3 button').click();
  check((await first.locator('.why').textContent()).length > 60 && await first.locator('.why').isVisible(), 'a chart is explained');
  await first.locator('h3 button').click();
  const canvas = await first.locator('.u-over').boundingBox();
  await page.mouse.move(canvas.x + canvas.width * 0.2, canvas.y + 40);
  await page.mouse.down();
  await page.mouse.move(canvas.x + canvas.width * 0.6, canvas.y + 40, { steps: 4 });
  await page.mouse.up();
  check(await page.locator('#unzoom').isVisible(), 'dragging zooms');
  await page.locator('#unzoom').click();
  check(!(await page.locator('#unzoom').isVisible()), 'and the button resets it');
  await page.locator('#looking input[name=smooth]').fill('0.8');
  await page.locator('#looking select[name=axis]').selectOption('time');
  check(await page.evaluate(() => document.querySelectorAll('#curves canvas').length >= 6), 'smoothed and over time, the charts are drawn');
  await page.locator('#looking select[name=axis]').selectOption('step');
  const csv = await (await page.request.get(new URL('api/v1/steps.csv', url).href)).text();
  check(csv.startsWith('step,') && csv.split('\n')[1].startsWith('1,'), 'the figures are there as CSV, counted from 1');
  const parts = await page.evaluate(() => { const c = Q.columns, i = c.step.length - 1; return [c.step_seconds[i], c.sample_seconds[i] + c.wait_seconds[i] + c.train_seconds[i]]; });
  check(parts[0] > 0 && Math.abs(parts[0] - parts[1]) < 1e-3 * parts[0] + 1e-4, 'the parts of a step add up: ' + parts);

  if (shots) {
    mkdirSync(shots, { recursive: true });
    await page.waitForTimeout(800);
    await page.evaluate(() => scrollTo(0, 0));
    await page.screenshot({ path: shots + '/page-light.png', fullPage: true });
    await page.emulateMedia({ colorScheme: 'dark' });
    await page.waitForTimeout(500);
    await page.screenshot({ path: shots + '/page-dark.png', fullPage: true });
    await page.setViewportSize({ width: 390, height: 844 });
    await page.waitForTimeout(800);
    await page.evaluate(() => scrollTo(0, 0));
    await page.screenshot({ path: shots + '/page-phone.png' });
  }
  await page.setViewportSize({ width: 390, height: 844 });
  await page.waitForTimeout(300);
  check(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), 'nothing is wider than a phone');
  check(complaints.length === 0, 'the console is silent' + (complaints.length ? ': ' + complaints.join(' | ') : ''));
} finally {
  await browser.close();
}
