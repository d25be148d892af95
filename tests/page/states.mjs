// One open page, while its run is suspended, killed, viewed, rewound and resumed on the same port, or stops itself.
// From the repository's root: node states.mjs DIR [SHOTS_DIR]
import { execFileSync } from 'node:child_process';
import { check } from './browser.mjs';
import { SETTINGS, onDashboard, quorum, start } from './dashboard.mjs';

const [dir, shots] = process.argv.slice(2);
const RUN = `${dir}/states`;

await onDashboard(shots, async ({ page, shot, read, shows, expect, expectText, open }) => {
  const expectLive = (what) => expectText('#link', 'live', what);
  const countSteps = () => page.evaluate(() => Q.columns.step.length);
  const fetchJson = async (url) => (await page.request.get(url)).json();

  async function checkAtRest(what) {
    const tiles = await read('#tiles');
    await page.waitForTimeout(2500);
    check(!(await read('#link')).includes('live'), `${what} is not called live`);
    check(tiles === await read('#tiles') && !/left|so far/.test(tiles), 'it has no clock');
    check(await page.locator('#fleet-section').isHidden(), 'and no members');
  }

  async function checkSuspended(run) {
    run.child.kill('SIGSTOP');
    await expectText('#state', 'The coordinator has sent no news since', 'a suspended coordinator is silent');
    await checkAtRest('a silent run');
    await shot('silent');
    run.child.kill('SIGCONT');
    await expect(page.locator('#state').waitFor({ state: 'hidden' }), 'the notice goes when the coordinator is back');
    await expectLive('and the run is live again');
  }

  // A coordinator without workers stays at the step at which it resumes.
  async function checkViewedThenRewound(address) {
    const viewer = await start('view', RUN, `--http=${address}`);
    await expectText('#state', 'Unless it is still running', 'the page takes up a view on the port of a killed run');
    await checkAtRest('a viewed run');
    await open(viewer.url);
    await viewer.kill();
    await expectText('#state', 'quorum view has ended', 'the page says that its view has ended');

    const before = await countSteps();
    quorum('rewind', RUN);
    const idle = await start('resume', RUN, `--set=cluster.http=${address}`, '--workers=0');
    await expectLive('a page that began as a view is live after a resume');
    const { committed } = await fetchJson(idle.url + 'api/v1/run');
    await expectText('#rewound', `rewound from step ${before}`, 'it says that the run was rewound');
    check(committed < before && await countSteps() === committed, `the curves keep ${committed} of ${before} steps`);
    check(await page.locator('#detail .top').count() === 0, 'and no discarded group stays open');
    await shot('rewound');
    await idle.kill();
  }

  // The page misses the rewind, and next hears of a run that has more steps than before.
  async function checkStepsTrainedAgain(address) {
    const resume = () => start('resume', RUN, `--set=cluster.http=${address}`, '--workers=1');
    const first = await resume();
    await open(first.url);
    await page.waitForFunction(() => Q.columns.step.length >= 2);
    await first.kill();
    await shows('#state', 'The run is gone');
    const before = await countSteps();
    await page.route('**/api/**', (route) => route.abort());
    quorum('rewind', RUN);
    const second = await resume();
    const deadline = Date.now() + 120000;
    while (Date.now() < deadline && (await fetchJson(second.url + 'api/v1/run')).committed <= before) await page.waitForTimeout(200);
    await page.unrouteAll();
    await page.waitForFunction((steps) => Q.columns.step.length > steps, before);
    const shown = await page.evaluate(() => Q.columns.step_seconds);
    const { columns } = await fetchJson(second.url + 'api/v1/steps?keys=step_seconds');
    check(String(shown) === String(columns.step_seconds.slice(0, shown.length)), 'steps that were trained again replace the discarded ones');
    second.child.kill('SIGTERM');
    await expectText('#state', 'The run has stopped on request', 'a stopped run names the cause');
  }

  async function checkStoppedByItself() {
    const flags = ['--steps=400', '--learning-rate=3e-2', '--set=eval.questions=8', '--set=sentinel.on_trip=stop', '--stay'];
    const run = await start('train', ...SETTINGS, `--out=${dir}/halted`, ...flags);
    await open(run.url);
    await shows('#note', /\w/);
    await expect(shows('#state', 'The run has stopped itself'), 'a run that stays after it has stopped itself says so');
    await checkAtRest('such a run');
    await shot('halted');
    await run.kill();
  }

  async function checkTimeLeft() {
    const run = await start('train', ...SETTINGS, `--out=${dir}/tested`, '--steps=1', '--set=eval.questions=400', '--set=eval.samples=4');
    await open(run.url);
    await expectText('#tiles', /rollout workers?[\d mins]+left in this evaluation/, 'the first evaluation has a time left');
    await shows('#tiles', 'per step');
    await expectText('#tiles', /per step.*left in this evaluation/, 'and so has the last');
    await run.kill();
  }

  const address = `127.0.0.1:${Number(execFileSync('python3', ['tests/ports.py', String(process.pid)], { encoding: 'utf8' }))}`;
  const flags = ['--steps=400', '--set=eval.questions=8', '--set=checkpoint.every=400', `--set=cluster.http=${address}`];
  const run = await start('train', ...SETTINGS, `--out=${RUN}`, ...flags);
  await open(run.url);
  await page.waitForFunction(() => Q.columns.step.length >= 3);
  await checkSuspended(run);
  await run.kill();
  await shows('#state', 'The run is gone');
  await checkViewedThenRewound(address);
  await checkStepsTrainedAgain(address);
  await checkStoppedByItself();
  await checkTimeLeft();
});
