// The dashboard of a run whose members come and go: first with made-up statuses, then while its learner is stopped.
// node fleet.mjs URL [SHOTS_DIR]. The run's members are learner-0 and rollout-worker-0, on this machine.
import { check, inBrowser } from './browser.mjs';

const [url, shots] = process.argv.slice(2);

const row = (page, id) => page.locator(`#fleet tr[data-id="${id}"]`);
const tiles = (page) => page.locator('#tiles').textContent();
const notice = (page) => page.locator('#waiting').textContent();

// A member's cells by their headings.
async function cells(page, id) {
  await row(page, id).waitFor();
  return page.evaluate((id) => {
    const texts = [...document.querySelector(`#fleet tr[data-id="${id}"]`).cells].map((cell) => cell.textContent);
    return Object.fromEntries([...document.querySelectorAll('#fleet th')].map((th, i) => [th.textContent, texts[i]]));
  }, id);
}

async function checkRunning(page) {
  const text = await tiles(page);
  check(text.includes('tokens per second') && text.includes('left'), 'the run has a speed and a time left');
}

async function checkPaused(page, id, host) {
  const text = await notice(page);
  check(text.startsWith(`Lost ${id} on ${host}.`), 'the notice names the lost member: ' + text);
  check(!/tokens per second|left/.test(await tiles(page)), 'a paused run has no speed and no time left');
  check((await cells(page, 'rollout-worker-0'))['tok/s'] === '–', 'nor has its worker a speed');
  const lost = await cells(page, id);
  check(lost.Host === host && /^lost .* ago$/.test(lost['Last seen']), 'the fleet keeps it: ' + Object.values(lost));
  check((await row(page, id).locator('.chip').textContent()) === 'lost', 'and marks it as lost');
}

// Opens the page on `run` with another status, which stays as it is.
async function showStatus(page, run, status) {
  const json = { ...run, status: { ...run.status, ...status } };
  const event = `retry: 600000\nevent: run\ndata: ${JSON.stringify(json)}\n\n`;
  await page.unrouteAll();
  await page.route('**/api/v1/run', (route) => route.fulfill({ json }));
  await page.route('**/api/v1/events', (route) => route.fulfill({ contentType: 'text/event-stream', body: event }));
  await page.goto(url);
  await page.waitForFunction(() => performance.getEntriesByName('ready').length > 0);
}

async function checkMadeUpStatuses(page, shot) {
  const run = await (await page.request.get(url + 'api/v1/run')).json();
  const { host, starting, ...worker } = run.status.members.find((member) => member.role === 'rollout_worker');

  const waiting = { for: 'a learner', seconds: 5, limit_seconds: 60 };
  await showStatus(page, run, { members: [worker], lost_members: undefined, waiting });
  check((await cells(page, worker.id)).Host === '–', 'a status without hosts and lost members is shown');
  check((await notice(page)).startsWith('Waiting for a learner: '), 'with what it waits for');
  await checkRunning(page);

  const loading = { ...worker, id: 'rollout-worker-1', host: 'gpu2', starting: true };
  const lost = { ...worker, id: 'rollout-worker-2', host: '<b>gpu3</b>', starting: true, lost_seconds_ago: 1205 };
  await showStatus(page, run, { members: [worker, loading], lost_members: [lost], waiting: null });
  check((await row(page, loading.id).locator('.chip').textContent()) === 'starting', 'a starting member is marked');
  check((await row(page, worker.id).locator('.chip').count()) === 0, 'and a working one is not');
  const shown = await cells(page, lost.id);
  check(shown['Last seen'].startsWith('lost 20 min'), 'a new page knows since when a member is lost');
  check(shown.Host === lost.host, 'a host name is shown as text');
  check((await page.locator('#fleet tbody tr').first().getAttribute('data-id')) === lost.id, 'lost members come first');
  check((await tiles(page)).includes('2rollout workers'), 'and are not counted as workers');
  await checkRunning(page);

  const learner = { ...lost, id: 'learner-0', role: 'learner', host: 'gpu1', lost_seconds_ago: 42 };
  const paused = { ...waiting, seconds: 42, limit_seconds: 600, lost: '`learner-0` on gpu1' };
  await showStatus(page, run, { members: [worker, loading], lost_members: [learner], waiting: paused });
  await checkPaused(page, learner.id, learner.host);
  await page.setViewportSize({ width: 390, height: 844 });
  await page.waitForFunction(() => document.documentElement.scrollWidth <= innerWidth);
  await shot('fleet-phone');
  await page.setViewportSize({ width: 1280, height: 1900 });
  await shot('fleet-made-up');
  await page.unrouteAll();
}

async function checkStoppedLearner(page, shot) {
  const status = await (await page.request.get(url + 'status')).json();
  const learner = status.members.find((member) => member.id === 'learner-0');
  await page.goto(url);
  check(learner.host && (await cells(page, learner.id)).Host === learner.host, 'the fleet shows the host ' + learner.host);

  process.kill(learner.pid, 'SIGSTOP');
  try {
    await page.locator('#waiting.lost').waitFor();
    await checkPaused(page, learner.id, learner.host);
    await shot('fleet-lost');
  } finally {
    process.kill(learner.pid, 'SIGCONT');
  }
  await page.locator(`#fleet tr.here[data-id="${learner.id}"]`).waitFor();
  await page.locator('#tiles', { hasText: 'left' }).waitFor();
  check((await page.locator('#fleet tr.lost').count()) === 0, 'a learner that is back is no longer lost');
  await checkRunning(page);
}

await inBrowser(shots, async (page, complaints, shot) => {
  page.setDefaultTimeout(120000);
  await page.goto(url);
  await page.locator('#tiles', { hasText: /per step.*left/ }).waitFor();
  await checkMadeUpStatuses(page, shot);
  await checkStoppedLearner(page, shot);
  check(complaints.length === 0, 'the console is silent ' + complaints.join(' | '));
});
