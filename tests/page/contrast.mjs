// Measures the contrast of a page's text, as WCAG 2 defines it.
import { check } from './browser.mjs';

const LEAST = 4.5;

// Runs in the page. Returns the visible text with the lowest contrast. Disabled controls are exempt.
function findFaintest() {
  const canvas = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
  const measureLight = (colours) => {
    for (const colour of colours) {
      canvas.fillStyle = colour;
      canvas.fillRect(0, 0, 1, 1);
    }
    const toLinear = (value) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
    const [red, green, blue] = [...canvas.getImageData(0, 0, 1, 1).data].map((byte) => toLinear(byte / 255));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05;
  };
  const listBackgrounds = (element) => (element ? [...listBackgrounds(element.parentElement), getComputedStyle(element).backgroundColor] : ['#fff']);
  const hasText = (element) => [...element.childNodes].some((node) => node.nodeType === Node.TEXT_NODE && node.data.trim());
  const measure = (element) => {
    const backgrounds = listBackgrounds(element);
    const ratio = measureLight(backgrounds) / measureLight([...backgrounds, getComputedStyle(element).color]);
    return { contrast: Math.max(ratio, 1 / ratio), text: element.textContent.slice(0, 40) };
  };
  const texts = [...document.body.querySelectorAll('*')].filter((element) => hasText(element) && element.checkVisibility() && !element.closest(':disabled'));
  return texts.map(measure).sort((a, b) => a.contrast - b.contrast)[0];
}

export async function checkContrast(page, what) {
  for (const colorScheme of ['dark', 'light']) {
    await page.emulateMedia({ colorScheme });
    const { contrast, text } = await page.evaluate(findFaintest);
    check(contrast >= LEAST, `in ${colorScheme}, the faintest text of ${what} has a contrast of ${contrast.toFixed(2)}: ${text}`);
  }
}
