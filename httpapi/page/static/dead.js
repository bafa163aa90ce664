// Dead letters, in one list per outbox or inbox. A retry or removal uses the filter and the time of the displayed
// list, so it affects only files that the operator saw counted.

import { confirm } from './actions.js';
import { call } from './api.js';
import { el, notify, setText, syncList } from './dom.js';
import { count, files, number, size, timestamp } from './format.js';

export function showDead(parent, list, mayOperate) {
  syncList(parent, list.rows, (row) => `${row.node} ${row.spool}`, (row) => new DeadList(row).element, (e, row) => {
    setText(e.querySelector('.number'), files(row.files));
    e.classList.toggle('editable', mayOperate);
  });
}

class DeadList {
  constructor({ node, name, spool }) {
    Object.assign(this, { node, spool, filter: {}, selected: new Set(), list: null });
    this.body = el('div', { className: 'inner' });
    this.element = el('details', { ontoggle: () => this.element.open && !this.list && this.load() },
      el('summary', {}, el('b', {}, spool), el('span', { className: 'soft' }, `on ${name}`), el('span', { className: 'number' })), this.body);
    this.rows = el('ul', { className: 'letters' });
    this.buttons = el('p', { className: 'buttons' });
    this.next = el('button', { type: 'button', onclick: () => this.load(this.list.next) }, 'Next 100');
    const input = (key, text) => el('input', { name: key, placeholder: text, 'aria-label': text, autocomplete: 'off', spellcheck: false });
    this.form = el('form', {
      className: 'filter',
      onsubmit: (event) => {
        event.preventDefault();
        this.filter = Object.fromEntries(new FormData(this.form));
        this.load();
      },
    }, input('name', 'Name or pattern (*.json)'), input('code', 'Error code'), el('button', {}, 'Filter'));
    this.status = el('p', { className: 'soft', role: 'status' });
    this.body.append(this.form, this.status, this.buttons, this.rows, this.next);
  }

  async load(after) {
    const sequence = this.sequence = (this.sequence || 0) + 1;
    const filter = after ? this.list.filter : this.filter;
    try {
      const list = await call('v1/dead', { node: this.node, spool: this.spool, ...filter, limit: 100, after });
      if (sequence !== this.sequence) return; // a newer request has replaced this one
      // Later pages keep the total, time and filter of the first page, even if the form has changed since. The
      // buttons must apply to the files that were counted.
      this.list = after ? { ...list, total: this.list.total, time: this.list.time, filter } : { ...list, filter };
    } catch (err) {
      this.status.textContent = `Cannot list the dead letters: ${err.message}`;
      return;
    }
    this.selected.clear();
    this.draw();
  }

  draw() {
    const { dead, total = 0, time, next } = this.list;
    this.status.textContent = total ? `${files(total)} as of ${timestamp(time)}, oldest first.` : `No matching files as of ${timestamp(time)}.`;
    this.next.hidden = !next;
    this.rows.replaceChildren(...dead.map((d) => el('li', {},
      el('input', { type: 'checkbox', 'aria-label': `Select ${d.name}`, onchange: (event) => this.select(d.id, event.target.checked) }),
      el('div', {}, el('b', {}, d.name), ` ${size(d.size)}, ${timestamp(d.at)}`,
        el('span', { className: 'soft' }, `${d.code}: ${d.reason}${d.attempts ? ` (${count(d.attempts, 'attempt', 'attempts')})` : ''}`)))));
    this.drawButtons();
  }

  select(id, on) {
    if (on) this.selected.add(id);
    else this.selected.delete(id);
    this.drawButtons();
  }

  drawButtons() {
    const selected = [...this.selected];
    const n = selected.length || this.list.total || 0;
    const { spool, list } = this;
    const selection = selected.length ? { ids: selected } : { spool, ...list.filter, before: list.time };
    this.buttons.replaceChildren(...(n ? [
      el('button', { type: 'button', className: 'main', onclick: () => this.change('retry', selection).catch((err) => notify(err.message, true)) }, `Retry ${files(n)}`),
      el('button', {
        type: 'button', className: 'danger',
        onclick: () => confirm({
          title: `Permanently remove ${files(n)}?`, danger: true, mustType: n, button: `Remove ${files(n)}`,
          body: [el('p', {}, 'The files will be deleted and never delivered. This cannot be undone.')],
        }, () => this.change('remove', selection)),
      }, `Remove ${files(n)} …`),
      el('span', { className: 'soft' }, selected.length ? 'applies to the selected files' : 'applies to all matching files, on all pages'),
    ] : []));
  }

  async change(action, selection) {
    const done = await call(`v1/dead/${action}`, { node: this.node }, selection);
    const firstError = Object.values(done.errors || {})[0];
    const failed = done.failed ? ` ${number(done.failed)} failed: ${firstError}` : '';
    notify(`${files(done.files)} ${action === 'retry' ? 'requeued' : 'removed'}.${failed}`, Boolean(done.failed));
    await this.load();
    document.dispatchEvent(new Event('changed'));
  }
}
