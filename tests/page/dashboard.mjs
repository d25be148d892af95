// What the tests of the dashboard share: commands that serve it, and ways to read the page.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { COORDINATOR, check, inBrowser } from './browser.mjs';

export const SETTINGS = ['--config=tests/configs/small.toml', '--set=eval.questions=120', '--set=eval.samples=1', '--set=sentinel.on_trip=note'];
export const flatten = (text) => text.replace(/\s+/g, ' ');
export const quorum = (...words) => flatten(execFileSync(COORDINATOR, words, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'], timeout: 300000 }));
const children = [];

// Starts a command, and waits for its dashboard. `printed` resolves to its output once it has ended.
export async function start(...words) {
  const child = spawn(COORDINATOR, words, { timeout: 900000, killSignal: 'SIGKILL' });
  children.push(child);
  let said = '';
  const url = await new Promise((resolve, reject) => {
    const listen = (text) => {
      said += text;
      const found = /(http:\/\/\S+\/)\s/.exec(said);
      if (found) resolve(found[1]);
    };
    child.stdout.on('data', listen);
    child.stderr.on('data', listen);
    child.on('close', () => reject(new Error(said)));
  });
  const printed = once(child, 'close').then(() => flatten(said));
  const kill = () => {
    child.kill('SIGKILL');
    return printed;
  };
  return { child, url, printed, kill };
}

// Runs `test` in a browser, and ends the commands that it has started.
export function onDashboard(shots, test) {
  return inBrowser(shots, async (page, complaints, shot) => {
    page.setDefaultTimeout(120000);
    const read = async (selector) => flatten(await page.locator(selector).first().textContent());
    const shows = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();
    // Checks that a wait ends before its deadline.
    const expect = (waiting, what) => waiting.then(() => check(true, what), () => check(false, what));
    const expectText = (selector, text, what) => expect(page.locator(selector, { hasText: text }).first().waitFor({ timeout: 30000 }), what);

    async function open(url) {
      await page.goto(url);
      await page.waitForFunction(() => performance.getEntriesByName('ready').length > 0);
    }

    async function checkPhone(what) {
      await page.setViewportSize({ width: 390, height: 844 });
      await page.waitForTimeout(500);
      await checkWidth(what + ' on a phone');
      await shot('phone-' + what.replaceAll(' ', '-'));
      await page.setViewportSize({ width: 1100, height: 800 });
    }

    async function checkWidth(what) {
      const wide = await page.evaluate(() => [document.documentElement, ...document.querySelectorAll('.scroll')]
        .filter((box) => box.scrollWidth > box.clientWidth + 1).map((box) => box.firstElementChild.id || box.tagName));
      check(!wide.length, `${what} needs no sideways scrolling ${wide}`);
    }

    await test({ page, complaints, shot, read, shows, expect, expectText, open, checkPhone, checkWidth });
  }).finally(() => children.forEach((child) => child.kill('SIGKILL')));
}
