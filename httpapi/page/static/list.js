// A list whose rows are loaded from the node one page at a time.

import { call } from './api.js';
import { badge, el, message, pager, setChildren, setText, syncList } from './dom.js';

export class PagedList {
  // query returns the parameters of the request. id, make and update are the arguments of syncList. empty is the
  // text for a list without rows. received is called with each response. order is the argument of pager.
  constructor({ path = 'page/rows.json', query, id, make, update, empty = '', heading, received, order }) {
    Object.assign(this, { path, query, id, make, update, empty, heading, received, from: 0, sequence: 0, shown: 0, noMatch: 'Nothing matches the filter.' });
    this.rows = el('div', { className: 'rows' });
    this.note = el('p', { className: 'empty', hidden: true });
    this.pager = pager((from) => {
      this.from = from;
      this.load();
    }, order);
    this.element = el('div', {}, heading, this.rows, this.note, this.pager);
  }

  // reset returns to the first page.
  reset() {
    this.from = 0;
  }

  async load() {
    const sequence = ++this.sequence;
    const parameters = { ...this.query(), from: this.from };
    let list;
    try {
      list = await call(this.path, parameters);
    } catch (err) {
      if (sequence > this.shown) this.showNote(`Cannot load the list: ${err.message}`);
      return;
    }
    this.show(list, parameters.filter ? this.noMatch : this.empty, sequence);
  }

  // show draws a list, unless a newer one is shown. A list without a sequence is newer than all requests in flight.
  show(list, empty = this.empty, sequence = ++this.sequence) {
    if (sequence < this.shown) return;
    this.shown = sequence;
    syncList(this.rows, list.rows, this.id, this.make, this.update);
    this.showNote(list.total ? '' : empty);
    if (this.heading) this.heading.hidden = !list.total;
    this.pager.show(list);
    this.received?.(list);
  }

  showNote(text) {
    this.note.hidden = !text;
    setText(this.note, text);
  }
}

// expandable returns a row that the user can open. makeBody(row) is called when it is first opened, and returns
// { element, load }. The method show(item, ...cells) updates the row, and reloads its body if it is open.
export function expandable(makeBody) {
  const summary = el('summary', { className: 'cells' });
  let body = null;
  const load = () => {
    if (!row.open) return;
    if (!body) {
      body = makeBody(row);
      row.append(el('div', { className: 'inner' }, body.element));
    }
    body.load();
  };
  const row = el('details', { ontoggle: load }, summary);
  row.show = (item, ...cells) => {
    row.item = item;
    row.dataset.name = item.name;
    setChildren(summary, ...cells);
    load();
  };
  return row;
}

// heading returns the column titles for rows that use cells. The first two columns hold the status and the name.
export const heading = (...titles) => el('div', { className: 'cells titles', 'aria-hidden': 'true' }, ...['Status', ...titles].map((title) => el('span', {}, title)));

// cells returns a row's status, name, columns and reason. A column is a text or an array of nodes.
export function cells(item, ...columns) {
  return [el('span', {}, badge(item.status)), el('b', {}, item.name),
    ...columns.map((column) => el('span', {}, ...[column].flat())), !['ok', 'silent'].includes(item.status) && message('reason', item.reason)];
}
