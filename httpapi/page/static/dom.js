// Helpers that create and update elements.

import { number } from './format.js';

// el creates an element. Strings become text nodes and are never parsed as HTML. A property whose name starts with
// "on" is an event listener.
export function el(name, properties = {}, ...children) {
  const e = document.createElement(name);
  for (const [key, value] of Object.entries(properties)) {
    if (key.startsWith('on')) e.addEventListener(key.slice(2), value);
    else if (key in e) e[key] = value;
    else e.setAttribute(key, value);
  }
  e.append(...children.filter((c) => c !== null && c !== undefined));
  return e;
}

export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// syncList gives parent one child per item, and reuses the element of an item with the same id. It does not reorder
// the children while one has the focus or a dialog is open, so that a row does not move while the user works with it.
export function syncList(parent, items, id, make, update) {
  const existing = new Map([...parent.children].map((e) => [e.dataset.id, e]));
  const keepOrder = parent.contains(document.activeElement) || document.querySelector('dialog[open]');
  for (const item of items) {
    const key = id(item);
    let e = existing.get(key);
    if (!e) {
      e = make(item);
      e.dataset.id = key;
      parent.append(e);
    }
    existing.delete(key);
    update(e, item);
  }
  for (const gone of existing.values()) gone.remove();
  if (keepOrder) return;
  const now = new Map([...parent.children].map((e) => [e.dataset.id, e]));
  items.forEach((item, i) => {
    const e = now.get(id(item));
    if (parent.children[i] !== e) parent.insertBefore(e, parent.children[i]);
  });
}

// pager returns the page controls of a list, which are empty if the list fits on one page. It calls show with the
// index of the first row of the requested page.
export function pager(list, show) {
  const bar = el('p', { className: 'pager' });
  if (list.total <= list.rows.length) return bar;
  const to = list.from + list.rows.length;
  bar.append(
    el('button', { type: 'button', disabled: list.from === 0, onclick: () => show(Math.max(0, list.from - 100)) }, 'Previous'),
    el('span', {}, `${number(list.from + 1)} to ${number(to)} of ${number(list.total)}, worst first`),
    el('button', { type: 'button', disabled: to >= list.total, onclick: () => show(to) }, 'Next'),
  );
  return bar;
}

// badge returns a coloured label for a status.
export function badge(status) {
  return el('span', { className: `badge ${status}` }, status);
}

// notify shows the result of an action at the top of the page.
export function notify(text, bad = false) {
  const notice = document.querySelector('#notice');
  notice.textContent = text;
  notice.classList.toggle('bad', bad);
  notice.hidden = false;
}
