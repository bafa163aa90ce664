// Dead letters, in one list per outbox or inbox. A retry or removal uses the filter and the time of the displayed
// list, so it affects only files that the operator saw counted.

import { confirm } from './actions.js';
import { call, latestOnly } from './api.js';
import { el, message, notify, setChildren, when } from './dom.js';
import { count, files, number, size, timestamp } from './format.js';
import { PagedList } from './list.js';
import { changed, state } from './state.js';

export function deadList() {
  return new PagedList({
    query: () => ({ list: 'dead', filter: state.filter }),
    id: (row) => `${row.node} ${row.spool} ${Boolean(row.at_workers)}`,
    make: () => new DeadLetters().element,
    update: (e, row) => e.letters.show(row),
    empty: 'No dead letters on the nodes. Those at a site are listed with that site.',
  });
}

// DeadLetters is the expandable row of one outbox or inbox, or of the files of an outbox that have failed at workers.
export class DeadLetters {
  constructor() {
    Object.assign(this, { filter: {}, selected: new Set(), list: null, get: latestOnly() });
    this.body = el('div', { className: 'inner' });
    this.element = el('details', { className: 'dead', ontoggle: () => this.element.open && this.load() }, el('summary', { className: 'description' }), this.body);
    this.element.letters = this;
    this.rows = el('ul', { className: 'letters' });
    this.buttons = el('p', { className: 'buttons' });
    this.next = el('button', { type: 'button', hidden: true, onclick: () => this.load(this.list.next) }, 'Next 100');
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

  // show updates the heading and returns the element.
  show({ node, spool, label, files: total, at_workers: atWorkers }) {
    Object.assign(this, { node, spool, route: atWorkers ? 'v1/failed' : 'v1/dead', atWorkers });
    this.element.dataset.name = spool;
    this.element.classList.toggle('editable', state.view.operate);
    setChildren(this.element.firstChild, el('b', {}, label), el('span', {}, atWorkers ? `${files(total)} failed at workers` : count(total, 'dead letter')));
    return this.element;
  }

  async load(after) {
    const filter = after ? this.list.filter : this.filter;
    try {
      const list = await this.get(this.route, { node: this.node, spool: this.spool, ...filter, limit: 100, after });
      if (!list) return;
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
      el('div', {}, el('b', {}, d.name), el('span', { className: 'soft' }, ` ${size(d.size)} · ${d.code} · `, when(d.at)),
        message('reason', `${d.reason}${d.attempts ? ` (${count(d.attempts, 'attempt', 'attempts')})` : ''}`),
        ...(this.atWorkers ? failure(d) : [])))));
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
          body: [el('p', {}, `The files will be deleted and never ${this.atWorkers ? 'processed' : 'delivered'}. This cannot be undone.`)],
        }, () => this.change('remove', selection)),
      }, `Remove ${files(n)} …`),
      el('span', { className: 'soft' }, selected.length ? 'applies to the selected files' : 'applies to all matching files, on all pages'),
    ] : []));
  }

  async change(action, selection) {
    const done = await call(`${this.route}/${action}`, { node: this.node }, selection);
    const firstError = Object.values(done.errors || {})[0];
    const failed = done.failed ? ` ${number(done.failed)} failed: ${firstError}` : '';
    const notes = (done.notes || []).map((note) => ` Warning: ${note}.`).join('');
    notify(`${files(done.files)} ${action === 'retry' ? 'requeued' : 'removed'}.${failed}${notes}`, Boolean(failed || notes));
    await this.load();
    changed();
  }
}

// failure returns the worker of a failed file, and what its command has printed. That text is untrusted.
function failure(d) {
  const worker = el('p', { className: 'soft' }, `failed at ${d.host || d.collector_name || d.collector}`);
  return [worker, d.output && el('pre', { className: 'output' }, d.output), message('soft', d.note)].filter(Boolean);
}
