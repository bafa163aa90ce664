// The operator's actions. Each confirmation dialog shows how many files the action affects.

import { call, readResponse, request } from './api.js';
import { el, notify } from './dom.js';
import { count, files } from './format.js';

const dialog = document.querySelector('#dialog');

// confirm opens a dialog that runs action when the user submits it, and returns the submit button. If mustType is
// above 10, the user must first type that number.
export function confirm({ title, body, button, mustType = 0, danger = false }, action) {
  const submit = el('button', { className: danger ? 'danger' : 'main' }, button);
  const typed = mustType > 10 && el('input', { inputMode: 'numeric', autocomplete: 'off', id: 'typed' });
  const form = el('form', {
    onsubmit: async (event) => {
      event.preventDefault();
      if (submit.disabled) return;
      submit.disabled = true;
      try {
        await action();
      } catch (err) {
        notify(`The action failed and may be incomplete: ${err.message}`, true);
      }
      dialog.close();
      document.dispatchEvent(new Event('changed'));
    },
  }, el('h2', { id: 'dialog-title' }, title), ...body);
  if (typed) {
    submit.disabled = true;
    typed.addEventListener('input', () => { submit.disabled = typed.value.replace(/[\s,.]/g, '') !== String(mustType); });
    form.append(el('label', { htmlFor: 'typed' }, `Type ${mustType} to confirm`), typed);
  }
  form.append(el('p', { className: 'buttons' }, el('button', { type: 'button', onclick: () => dialog.close() }, 'Cancel'), submit));
  dialog.replaceChildren(form);
  dialog.showModal();
  return submit;
}

const p = (text) => el('p', {}, text);

const change = (method, path, body) => request(path, { method, body: body && JSON.stringify(body) }).then(readResponse);

export function drain(row) {
  const undo = row.state === 'draining';
  const path = `v1/clusters/${encodeURIComponent(row.cluster)}/collectors/${encodeURIComponent(row.collector)}/drain`;
  confirm({
    title: undo ? `Stop draining ${row.collector}?` : `Drain ${row.collector}?`,
    body: [p(undo ? 'The collector will receive new files again.' : `The collector will receive no new files. The ${files(row.files)} already queued for it may still be delivered to it.`)],
    button: undo ? 'Stop draining' : 'Drain',
  }, async () => {
    await change('POST', undo ? `${path}?undo` : path);
    notify(undo ? `${row.collector} receives new files again.` : `${row.collector} is draining and receives no new files.`);
  });
}

export function setMode(cluster) {
  const key = el('input', { id: 'key', value: cluster.key, autocomplete: 'off', spellcheck: false });
  const part = el('p', { hidden: cluster.mode !== 'key' }, el('label', { htmlFor: 'key' }, 'Routing key pattern: a regular expression for the file name, whose first group is the routing key'), key);
  const mode = el('select', { id: 'mode', onchange: () => { part.hidden = mode.value !== 'key'; } },
    ...[['all', 'all: each collector gets every file'], ['one', 'one: each file goes to one collector'], ['key', 'key: files with the same routing key go to the same collector']]
      .map(([value, text]) => el('option', { value, selected: value === cluster.mode }, text)));
  confirm({
    title: `Mode of ${cluster.name}`,
    body: [el('p', {}, el('label', { htmlFor: 'mode' }, 'Mode'), mode), part,
      p(`The mode applies to new files. It does not affect the ${files(cluster.files)} already queued.`)],
    button: 'Set mode',
  }, async () => {
    await change('PUT', `v1/clusters/${encodeURIComponent(cluster.name)}`, { mode: mode.value, key: mode.value === 'key' ? key.value : '' });
    notify(`${cluster.name} now has the mode ${mode.value}.`);
  });
}

// move counts the files in each outbox with a dry run. It then moves only those files, not files that arrived later.
export function move(row, others) {
  const to = el('select', { id: 'to', onchange: () => recount() },
    el('option', { value: '' }, 'apply the routing rules again'),
    ...[`${row.cluster}@`, ...others].filter((name) => name !== row.queue).map((name) => el('option', { value: name }, name.endsWith('@') ? `any collector of ${row.cluster}` : name)));
  const status = p('Counting …');
  let counted = [];
  const submit = confirm({ title: `Move the files queued for ${row.collector || `any collector of ${row.cluster}`}`, body: [el('p', {}, el('label', { htmlFor: 'to' }, 'To'), to), status], button: 'Move' }, async () => {
    let done = 0, left = 0;
    for (const c of counted) {
      const got = await call('v1/queues/move', { node: c.node }, { ...c.change, before: c.time });
      done += got.files;
      left += got.left || 0;
    }
    notify(`${files(done)} moved${left ? `; ${files(left)} not moved (in flight, or also queued for other collectors)` : ''}.`);
  });
  const recount = async () => {
    const destination = to.value;
    submit.disabled = true;
    try {
      const now = await Promise.all(row.in.map(async (queue) => {
        const c = { spool: queue.spool, queue: row.queue, to: destination };
        const got = await call('v1/queues/move', { node: queue.node }, { ...c, dry_run: true });
        return { node: queue.node, change: c, time: got.time, files: got.files };
      }));
      if (destination !== to.value) return;
      counted = now;
      const n = now.reduce((sum, c) => sum + c.files, 0);
      status.textContent = `${files(n)} in ${count(now.length, 'outbox', 'outboxes')}. Files that arrive after this count are not affected.`;
      submit.textContent = `Move ${files(n)}`;
      submit.disabled = n === 0;
    } catch (err) {
      if (destination === to.value) status.textContent = `Cannot move the files: ${err.message}`;
    }
  };
  recount();
}

// pause holds files in their queues. target has the kind and name of the pause, and the nodes on which to apply it.
// waiting is the number of files that are queued now.
export function pause(target, waiting, by) {
  const time = el('select', { id: 'for' }, ...[['1h', '1 hour'], ['4h', '4 hours'], ['24h', '1 day'], ['', 'until resumed']]
    .map(([value, text]) => el('option', { value }, text)));
  const why = el('input', { id: 'why', maxLength: 200, autocomplete: 'off' });
  confirm({
    title: `Pause ${target.kind} ${target.name}?`,
    body: [p(`Delivery stops, and the ${files(waiting)} now queued will wait. New files are still added to the queue.`),
      el('p', {}, el('label', { htmlFor: 'for' }, 'Duration'), time), el('p', {}, el('label', { htmlFor: 'why' }, 'Reason'), why)],
    button: 'Pause',
  }, async () => {
    for (const node of target.nodes) await call('v1/pause', { node }, { kind: target.kind, name: target.name, for: time.value, by, why: why.value });
    notify(`${target.kind} ${target.name} is paused on ${count(target.nodes.length, 'node', 'nodes')}.`);
  });
}

export async function resume(row) {
  try {
    await call('v1/resume', { node: row.node_id }, { kind: row.kind, name: row.name });
    notify(`${row.kind} ${row.name} is resumed.`);
  } catch (err) {
    notify(err.message, true);
  }
  document.dispatchEvent(new Event('changed'));
}
