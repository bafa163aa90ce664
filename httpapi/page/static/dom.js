// Helpers that create and update elements.

import { number } from './format.js';

// el makes an element. Whatever is given as text stays text. Properties that begin with on are listeners.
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

// syncList makes the children of a parent those of the items. An item keeps its element by its id. The order rests
// while something in the parent has the focus: a row must not move away from under a hand.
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

// pager shows which part of a list is seen, where it is longer; go gets the first row of another part.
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

// badge is a state in a word and a colour.
export function badge(status) {
  return el('span', { className: `badge ${status}` }, status);
}

// notify tells what became of a change.
export function notify(text, bad = false) {
  const notice = document.querySelector('#notice');
  notice.textContent = text;
  notice.classList.toggle('bad', bad);
  notice.hidden = false;
}
