// Times the review page from a key press until the next image has been painted. node review-speed.mjs RUN
import { inBrowser, serve } from './browser.mjs';

const DECISIONS = 100, UNDOS = 20;
await inBrowser('', async (page) => {
  const began = Date.now(), { url } = await serve('review', process.argv[2]);
  await page.goto(url);
  await page.locator('#images img').waitFor();
  console.log('action,n,median_ms,p95_ms,most_ms');
  console.log(`start,1,${Date.now() - began},,`);
  for (const [action, n, key] of [['label', DECISIONS, (at) => '1112'[at % 4]], ['undo', UNDOS, () => 'ArrowLeft']]) {
    const times = [];
    for (let at = 0; at < n; at++) {
      await page.evaluate(() => {
        window.took = new Promise((resolve) => addEventListener('keydown', ({ timeStamp }) => {
          const painted = () => requestAnimationFrame(() => setTimeout(() => resolve(performance.now() - timeStamp)));
          const observer = new MutationObserver(() => { observer.disconnect(); painted(); });
          observer.observe(document.getElementById('images'), { childList: true });
        }, { once: true }));
      });
      await page.keyboard.press(key(at));
      times.push(await page.evaluate(() => window.took));
    }
    times.sort((a, b) => a - b);
    console.log([action, n, ...[0.5, 0.95, 1].map((share) => Math.round(times[Math.ceil(share * n) - 1]))].join(','));
  }
});
