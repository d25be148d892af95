// The dashboard of runs that are live, finished, interrupted and killed, beside what the terminal says.
// From the repository's root: node endings.mjs DIR [SHOTS_DIR]
import { readFileSync } from 'node:fs';
import { check } from './browser.mjs';
import { SETTINGS, onDashboard, quorum, start } from './dashboard.mjs';

const [dir, shots] = process.argv.slice(2);
const train = (name, ...flags) => start('train', ...SETTINGS, `--out=${dir}/runs/${name}`, ...flags);
const view = (path) => start('view', path, '--http=127.0.0.1:0');

await onDashboard(shots, async ({ page, complaints, shot, read, shows, checkPhone }) => {
  const readFinding = () => page.locator('#outcome span').evaluate((span) => span.firstChild.textContent);

  const finished = await train('finished', '--steps=24', '--learning-rate=1e-3');
  await page.goto(finished.url);
  await shows('#state', 'The run has finished');
  const summary = await finished.printed;
  check((await read('#state')).includes(`quorum view ${dir}/runs/finished`), 'a finished run names quorum view');
  check(await page.locator('#fleet-section').isHidden(), 'and shows no members');
  await page.locator('#list .group').last().click();
  await shows('#detail', 'The run has finished');

  const viewed = await view(`${dir}/runs/finished`);
  quorum('report', `${dir}/runs/finished`);
  const { changes } = JSON.parse(readFileSync(`${dir}/runs/finished/report.json`, 'utf8'));
  complaints.length = 0;
  for (const [name, url] of [['the report', `file://${dir}/runs/finished/report.html`], ['the view', viewed.url]]) {
    await page.goto(url);
    await shows('#change-counts', 'changed');
    check(summary.includes(await readFinding()), `${name} has the terminal's outcome`);
    const [, counts, effects] = /(.* changed): (.*)\./.exec(await read('#change-counts'));
    check(summary.includes(`${counts} at step 24: ${effects}`), `${name} counts as the terminal does: ${counts}, ${effects}`);
    check(await page.locator('.change').count() === Math.min(changes.changed, 24), 'a page of rows is listed');
    await page.locator('.change img').first().scrollIntoViewIfNeeded();
    await page.waitForFunction(() => document.querySelector('.change img').naturalWidth > 0);
    await shot('changes');
    await page.locator('#change-pager button').last().click();
    await shows('#change-pager', '25–');
    await page.locator('#commonest button').first().click();
    await page.waitForFunction((rows) => document.querySelectorAll('.change').length === rows, Math.min(changes.commonest[0].rows, 24));
    for (const effect of ['fixed', 'broken']) {
      await page.locator('#change-filters [name=show]').selectOption(effect);
      await page.waitForFunction(([rows, word]) => document.querySelectorAll('.change').length === rows
        && [...document.querySelectorAll('.change .chip')].every((chip) => chip.textContent === word), [Math.min(changes[effect], 24), effect]);
    }
    await checkPhone(name);
  }
  check((await read('#reasons')).includes('optim.learning_rate = 0.001'), 'a ruined run names its learning rate at the top');
  await page.locator('#filters [name=preset]').selectOption('wrong=true');
  await shows('#found', 'steps 1–24');
  const wrong = await page.locator('#list .chip.wrong').count();
  check(wrong > 0 && await page.locator('#list .group').count() === wrong, 'wrong majorities are found in all steps');
  await page.locator('#filters [name=preset]').selectOption('');
  await shows('#group-pager', '1–100 of 160');
  await page.locator('#group-pager button').last().click();
  await shows('#group-pager', '101–160');
  await page.locator('#filters [name=step]').fill('-1');
  await shows('#found', 'A step is a whole number');
  check(!complaints.length, `the console is silent ${complaints}`);

  for (const [name, signal, phrase] of [['interrupted', 'SIGINT', 'The run has stopped'], ['killed', 'SIGKILL', 'The run is gone']]) {
    const run = await train(name, '--steps=400', '--set=eval.every=2', '--set=eval.questions=16');
    await page.goto(run.url);
    await shows('#tiles', 'left');
    await shows('#change-counts', 'changed');
    const step = await page.evaluate(() => Q.columns.step.length);
    await page.locator('#list .group').first().focus();
    await page.waitForFunction((before) => Q.columns.step.length > before + 1, step);
    check(await page.evaluate(() => document.activeElement.matches('#list .group')), 'the live list keeps the focus');
    await checkPhone('a live run');
    run.child.kill(signal);
    await shows('#state', phrase);
    check((await read('#state')).includes(`quorum resume ${dir}/runs/${name}`), `the ${name} run says how to resume`);
    check(await page.locator('#fleet-section').isHidden() && !(await read('#tiles')).includes('left'), 'and has neither members nor time left');
    await shot(name);
  }

  const folder = await view(`${dir}/runs`);
  await page.goto(folder.url);
  await shows('#run-table', 'killed');
  await shows('#change-filters', 'against finished');
  const compared = quorum('compare', `${dir}/runs/finished`, `${dir}/runs/interrupted`);
  const [difference] = /[+-][\d.]+ \[.*\]/.exec(await read('#run-table tbody tr:nth-child(2) td:nth-child(4)'));
  check(compared.includes(`the paired difference is ${difference} points`), `two runs differ as in the terminal: ${difference}`);
  check((await read('#setting-table')).includes('optim.learning_rate'), 'the settings that differ are listed');
  await shot('runs');
  await checkPhone('a folder of runs');
  await page.locator('#run-table a', { hasText: 'killed' }).click();
  await shows('#state', `quorum resume ${dir}/runs/killed`);
});
