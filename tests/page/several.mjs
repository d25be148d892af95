// The dashboard of a folder of runs, and the changed answers of a live run.
// From the repository's root: node several.mjs DIR [SHOTS_DIR]
import { cpSync } from 'node:fs';
import { check } from './browser.mjs';
import { checkContrast } from './contrast.mjs';
import { SETTINGS, onDashboard, quorum, start } from './dashboard.mjs';

const [dir, shots] = process.argv.slice(2);
const FOLDER = `${dir}/several`;
const RUINED = 'ruined-' + 'with_a_very_long_name_'.repeat(5);

await onDashboard(shots, async ({ page, complaints, shot, read, shows, expect, expectText, open, checkPhone, checkWidth }) => {
  const choose = (form, name, value) => page.locator(`#${form} [name=${name}]`).selectOption(value);
  const findChart = (title) => page.locator('.chart').filter({ has: page.locator('h3', { hasText: title }) });

  async function checkDifference() {
    const compared = quorum('compare', `${FOLDER}/base`, `${FOLDER}/${RUINED}`);
    const [, answers, difference] = /base is better: on (\d+ answers that both gave).* difference is (.*\]) points/.exec(compared);
    const cell = page.locator('#run-table tr', { has: page.locator('a', { hasText: RUINED }) }).locator('td').nth(3);
    const shown = await cell.textContent();
    check(shown === `base is better: ${difference} points of accuracy, on ${answers}`, 'the page concludes as the terminal does: ' + shown);
    check((await read('#run-table')).includes('Cannot tell which is better: +0.0'), 'and cannot tell a run from its copy');
  }

  // Holds back the replies to `pattern` while `ask` and then `askAgain` run.
  async function delayReply(pattern, ask, askAgain) {
    let release;
    const held = new Promise((resolve) => { release = resolve; });
    await page.route(pattern, (route) => held.then(() => route.continue()));
    await Promise.all([page.waitForRequest(pattern), ask()]);
    await askAgain();
    await Promise.all([page.waitForResponse(pattern), release()]);
    await page.waitForTimeout(500);
    await page.unroute(pattern);
  }

  async function checkGroups() {
    const groups = page.locator('#list .group');
    check((await read('#detail .top')).startsWith('base · step'), 'an open group names its run');
    await choose('filters', 'run', { label: RUINED });
    await shows('#found', 'steps 1–6');
    check(await page.locator('#detail .top').count() === 0, 'it closes when another run is chosen');

    await delayReply(/groups\/6\/0$/, () => groups.first().click(), async () => {
      await groups.nth(1).click();
      await shows('#detail .top', 'prompt 1 ');
    });
    check((await read('#detail .top')).startsWith(`${RUINED} · step 6 · prompt 1 `), 'a late group does not replace a newer one');
    const step = page.locator('#filters [name=step]');
    await delayReply(/groups\?step=1$/, () => step.fill('1'), async () => {
      await step.fill('2');
      await shows('#found', 'in step 2');
    });
    check((await read('#found')).endsWith('in step 2'), 'nor does a late list');
  }

  async function checkFollowing() {
    const countSteps = () => Q.runs.find((run) => run.name === 'copy-1')?.columns.step.length === 4;
    check(await page.locator('#runs i').count() === 8, 'all eight runs have curves');
    quorum('extend', `${FOLDER}/copy-1`, '--steps=4', '--workers=1');
    await expectText('#run-table', '4 of 4', 'the table follows a run that goes on');
    await expect(page.waitForFunction(countSteps, null, { timeout: 30000 }), 'and so do its curves');
  }

  async function checkLeftOut() {
    for (let copy = 7; copy <= 11; copy++) cpSync(`${FOLDER}/base`, `${FOLDER}/copy-${copy}`, { recursive: true });
    await open((await start('view', FOLDER, '--http=127.0.0.1:0')).url);
    const drawn = await page.locator('#runs i').allTextContents();
    const [leftOut] = (await page.locator('#run-table a').allTextContents()).filter((name) => !drawn.includes(name));
    check(drawn.length === 12 && (await read('#runs')).includes(`Not drawn, for lack of colours: ${leftOut}.`), 'a run without curves is named');
    check(await page.locator('#pick option').count() === 13, 'and its groups can be chosen');
  }

  async function checkFigures(url) {
    await page.route('**/api/v1/steps?*', async (route) => {
      const json = await (await route.fetch()).json();
      json.columns.grad_norm = [0.0625, null];
      await route.fulfill({ json });
    });
    await open(url + '?run=0');
    await page.unroute('**/api/v1/steps?*');
    const legend = await findChart('Gradient norm').locator('.legend').textContent();
    check(legend === 'before clipping 0.062 at step 1', 'a legend dates a value that is not the newest: ' + legend);
    const shares = await page.evaluate(() => [8 / 128, 24 / 128, 0.0626].map((share) => Q.percent(share)).join());
    check(shares.replaceAll('\u00a0%', '') === '6.2,18.8,6.3', 'shares are rounded as in the terminal: ' + shares);
    check(await findChart('Held-out reward').isHidden(), 'a run without reward functions has no chart of their score');
  }

  async function checkFilteredChanges(url) {
    await open(url + '?run=0');
    await choose('change-filters', 'show', 'broken');
    await expectText('#change-list', 'No answer', 'an empty list has a message');

    await open((await start('view', `${FOLDER}/${RUINED}`, '--http=127.0.0.1:0')).url);
    await shows('#change-counts', 'changed');
    const [, fixed] = /(\d+) fixed/.exec(await read('#change-counts'));
    const countCommonest = async () => {
      const texts = await page.locator('#commonest button:visible').allTextContents();
      return texts.reduce((sum, text) => sum + Number(/\((\d+)\)$/.exec(text)[1]), 0);
    };
    const unfiltered = await countCommonest();
    await choose('change-filters', 'show', 'fixed');
    await expectText('#change-counts', new RegExp(`^${fixed} answers? match`), 'the count is that of the filter');
    check(unfiltered > Number(fixed) && await countCommonest() <= Number(fixed), 'and so are those of the commonest changes');
    await checkContrast(page, 'a ruined run');
  }

  async function checkLiveChanges() {
    const run = await start('train', ...SETTINGS, `--out=${dir}/evaluated`, '--steps=400', '--set=eval.every=2', '--set=eval.questions=16');
    const readSet = () => page.locator('#change-filters [name=set]').inputValue();
    const waitForNewSet = async () => {
      const sets = page.locator('#change-filters [name=set] option');
      await sets.nth(await sets.count()).waitFor({ state: 'attached' });
    };
    await open(run.url);
    await shows('#change-counts', 'changed');
    await choose('change-filters', 'show', 'broken');
    const filtered = await readSet();
    await waitForNewSet();
    check(await readSet() !== filtered, 'a filtered list follows the newest evaluation');
    check(await page.locator('#change-filters [name=show]').inputValue() === 'broken', 'and keeps its filter');
    await choose('change-filters', 'set', filtered);
    await waitForNewSet();
    check(await readSet() === filtered, 'an evaluation that the user has chosen stays');
    await checkContrast(page, 'a live run');
  }

  const train = (name, ...flags) => quorum('train', ...SETTINGS, '--set=eval.questions=48', `--out=${FOLDER}/${name}`, ...flags);
  train('base', '--steps=2', '--learning-rate=1e-9');
  train(RUINED, '--steps=6', '--learning-rate=1e-2');
  for (let copy = 1; copy <= 6; copy++) cpSync(`${FOLDER}/base`, `${FOLDER}/copy-${copy}`, { recursive: true });

  const { url } = await start('view', FOLDER, '--http=127.0.0.1:0');
  await open(url);
  await checkDifference();
  await checkGroups();
  await checkWidth('a comparison with a long name');
  await shot('several');
  await checkPhone('a comparison with a long name');
  await checkContrast(page, 'a comparison');
  await checkFollowing();
  await checkFigures(url);
  await checkFilteredChanges(url);
  await checkLeftOut();
  await checkLiveChanges();
  check(!complaints.length, `the console is silent ${complaints}`);
});
