// Zooms the images of the review page. The pane scrolls, so a wheel or a finger moves a zoomed image, as does a drag.
'use strict';
const Zoom = (() => {
  const pane = Page.$('images');
  const button = Page.$('zoom');
  const LEVELS = [1, 2.5, 5];
  // A mouse that moves further than this is dragging, not clicking.
  const DRAG_PIXELS = 5;
  let level = 0;
  let dragged = 0;

  function setLevel(next) {
    level = next;
    pane.style.setProperty('--zoom', LEVELS[level]);
    pane.classList.toggle('largest', level === LEVELS.length - 1);
    button.lastChild.textContent = level === LEVELS.length - 1 ? 'Fit' : 'Zoom';
  }

  // Goes to the next level, and keeps the point (x, y) of the pane in place.
  function step(x = pane.clientWidth / 2, y = pane.clientHeight / 2) {
    const across = (pane.scrollLeft + x) / pane.scrollWidth;
    const down = (pane.scrollTop + y) / pane.scrollHeight;
    setLevel((level + 1) % LEVELS.length);
    pane.scrollTo(across * pane.scrollWidth - x, down * pane.scrollHeight - y);
  }

  // Documents need the same zoom one after another, so `keepsZoom` leaves it and the position as they are.
  function show(images, keepsZoom) {
    for (const image of images) image.draggable = false;
    pane.replaceChildren(...images);
    pane.style.setProperty('--images', images.length);
    setLevel(keepsZoom ? level : 0);
  }

  pane.addEventListener('pointerdown', () => { dragged = 0; });
  pane.addEventListener('pointermove', (event) => {
    if (event.pointerType !== 'mouse' || event.buttons !== 1) return;
    dragged += Math.hypot(event.movementX, event.movementY);
    pane.scrollBy(-event.movementX, -event.movementY);
  });
  pane.addEventListener('click', (event) => {
    const box = pane.getBoundingClientRect();
    if (dragged <= DRAG_PIXELS) step(event.clientX - box.left, event.clientY - box.top);
  });

  return { show, step };
})();
