// Helpers that create and update elements.

import { localize, number, relative } from './format.js';

export const $ = (id) => document.getElementById(id);

// el creates an element. Strings become text nodes and are never parsed as HTML. A property whose name starts with
// "on" is an event listener. Empty children are skipped.
export function el(name, properties = {}, ...children) {
  const e = document.createElement(name);
  for (const [key, value] of Object.entries(properties)) {
    if (key.startsWith('on')) e.addEventListener(key.slice(2), value);
    else if (key in e) e[key] = value;
    else e.setAttribute(key, value);
  }
  e.append(...children.filter(Boolean));
  return e;
}

// svg creates an SVG element.
export function svg(name, attributes = {}, ...children) {
  const e = document.createElementNS('http://www.w3.org/2000/svg', name);
  for (const [key, value] of Object.entries(attributes)) e.setAttribute(key, value);
  e.append(...children);
  return e;
}

export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// setChildren replaces only the children that differ, so that a refresh keeps the user's text selection. The
// children must have no event listeners.
export function setChildren(parent, ...children) {
  const wanted = children.filter(Boolean).map((c) => (typeof c === 'string' ? document.createTextNode(c) : c));
  wanted.forEach((child, i) => {
    const old = parent.childNodes[i];
    if (!old) parent.append(child);
    else if (!old.isEqualNode(child)) old.replaceWith(child);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

// setButtons gives parent one button for each [label, action, className]. It reuses a button with the same label,
// which therefore keeps the focus.
export function setButtons(parent, buttons) {
  syncList(parent, buttons.filter(Boolean), ([label]) => label, ([label]) => el('button', { type: 'button' }, label), (e, [, action, className]) => {
    e.onclick = action;
    e.className = className || '';
  });
}

// syncList gives parent one child per item, and reuses the element of an item with the same id. It does not reorder
// the children while one has the focus or a dialog is open, so that a row does not move while the user works with it.
export function syncList(parent, items, id, make, update) {
  const existing = new Map([...parent.children].map((e) => [e.dataset.id, e]));
  const keepOrder = parent.querySelector(':focus-visible') || document.querySelector('dialog[open]');
  const elements = items.map((item) => {
    const key = id(item);
    let e = existing.get(key);
    if (!e) {
      e = make(item);
      e.dataset.id = key;
      parent.append(e);
    }
    existing.delete(key);
    update(e, item);
    return e;
  });
  for (const gone of existing.values()) gone.remove();
  if (keepOrder) return;
  elements.forEach((e, i) => {
    if (parent.children[i] !== e) parent.insertBefore(e, parent.children[i]);
  });
}

// pager returns the page controls of a list. Its method show(list) updates them, and hides them if the list fits on
// one page. They call turn with the index of the first row of the requested page.
export function pager(turn, order = ', worst first') {
  const previous = el('button', { type: 'button' }, 'Previous'), next = el('button', { type: 'button' }, 'Next'), text = el('span');
  const bar = el('p', { className: 'pager', hidden: true }, previous, text, next);
  bar.show = (list) => {
    const to = list.from + list.rows.length;
    bar.hidden = list.total <= list.rows.length;
    Object.assign(previous, { disabled: list.from === 0, onclick: () => turn(Math.max(0, list.from - list.size)) });
    Object.assign(next, { disabled: to >= list.total, onclick: () => turn(to) });
    setText(text, `${number(list.from + 1)} to ${number(to)} of ${number(list.total)}${order}`);
  };
  return bar;
}

// badge returns a coloured label for a status.
export const badge = (status, text = status) => el('span', { className: `badge ${status}` }, text);

// when returns a relative time, with the local time as its tooltip.
export const when = (time) => el('time', { dateTime: time, title: new Date(time).toLocaleString() }, relative(time));

// message returns a node's message with local times, and with the commands in backticks as code.
export function message(className, text) {
  return text && el('span', { className }, ...localize(text).split(/`([^`]+)`/).map((part, i) => (i % 2 ? el('code', {}, ...withWholeFlags(part)) : withWholeFlags(part))).flat());
}

// withWholeFlags keeps a line from breaking inside a flag such as --dry-run.
const withWholeFlags = (text) => text.split(/(--[a-z][a-z-]{0,24})/).map((part, i) => (i % 2 ? el('span', { className: 'flag' }, part) : part));

let noticeTimer = 0;

// notify shows the result of an action. A failure stays until the user dismisses it.
export function notify(text, bad = false) {
  const notice = $('notice');
  const hide = () => { notice.hidden = true; };
  notice.replaceChildren(el('span', {}, text), el('button', { type: 'button', onclick: hide }, 'Dismiss'));
  notice.classList.toggle('bad', bad);
  notice.hidden = false;
  clearTimeout(noticeTimer);
  if (!bad) noticeTimer = setTimeout(hide, 10000);
}
