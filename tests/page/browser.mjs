// What the tests of the judging and review pages share: Chromium, and a command that serves a page.
import { chromium } from 'playwright-core';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';

export const COORDINATOR = `${process.env.QUORUM_BIN || 'target/release'}/coordinator`;
export const check = (ok, text) => { console.log((ok ? 'ok  ' : 'FAILED: ') + text); if (!ok) process.exitCode = 1; };

const commands = [];
// Starts a command, and waits for the address of its page. `printed` resolves to its output once it has ended.
export async function serve(...words) {
  const child = spawn(COORDINATOR, [...words, '--http=127.0.0.1:0']);
  commands.push(child);
  let said = '', printed = '';
  child.stdout.on('data', (text) => { printed += text; });
  const url = await new Promise((resolve, reject) => {
    child.stderr.on('data', (text) => { said += text; const found = /(http:\S+#\w+)\n/.exec(said); if (found) resolve(found[1]); });
    child.on('close', () => reject(new Error(said)));
  });
  return { child, url, printed: once(child, 'close').then(() => printed) };
}

// Runs `test` with a page, the list of its console's complaints, and a function that saves a screenshot in `shots`, if
// that is given.
export async function inBrowser(shots, test) {
  const args = ['--no-sandbox', '--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM || '/usr/bin/chromium', args });
  const page = await browser.newPage({ viewport: { width: 1100, height: 800 }, colorScheme: 'light' }), complaints = [];
  page.on('console', (m) => { if (['error', 'warning'].includes(m.type())) complaints.push(m.text()); });
  page.on('pageerror', (e) => complaints.push(e.message));
  const shot = async (name) => { if (shots) { mkdirSync(shots, { recursive: true }); await page.screenshot({ path: `${shots}/${name}.png` }); } };
  try {
    await test(page, complaints, shot);
  } finally {
    commands.forEach((child) => child.kill('SIGKILL'));
    await browser.close();
  }
}
