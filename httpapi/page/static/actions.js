// What the page can change. Everything says first how many files it touches.

import { call, readResponse, request } from './api.js';
import { el, notify } from './dom.js';
import { count, files } from './format.js';

const dialog = document.querySelector('#dialog');

// confirm opens a dialog. act runs when its button is pressed; with a number above ten, that has to be typed.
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
        notify(`Nothing more was changed: ${err.message}`, true);
      }
      dialog.close();
      document.dispatchEvent(new Event('changed'));
    },
  }, el('h2', { id: 'dialog-title' }, title), ...body);
  if (typed) {
    submit.disabled = true;
    typed.addEventListener('input', () => { submit.disabled = typed.value.replace(/[\s,.]/g, '') !== String(mustType); });
    form.append(el('label', { htmlFor: 'typed' }, `Type ${mustType} to go on`), typed);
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
    title: undo ? `Let ${row.collector} take files again?` : `Drain ${row.collector}?`,
    body: [p(undo ? 'It gets new files again.' : `It gets no new files. ${row.files === 1 ? 'The file that waits' : `The ${files(row.files)} that wait`} for it now may still go to it.`)],
    button: undo ? 'Take files again' : 'Drain',
  }, async () => {
    await change('POST', undo ? `${path}?undo` : path);
    notify(undo ? `${row.collector} takes files again.` : `${row.collector} gets no new files.`);
  });
}

export function setMode(cluster) {
  const key = el('input', { id: 'key', value: cluster.key, autocomplete: 'off', spellcheck: false });
  const part = el('p', { hidden: cluster.mode !== 'key' }, el('label', { htmlFor: 'key' }, 'Key: a regexp on the name, whose first group is the key'), key);
  const mode = el('select', { id: 'mode', onchange: () => { part.hidden = mode.value !== 'key'; } },
    ...[['all', 'all: each collector gets every file'], ['one', 'one: each file goes to one collector'], ['key', 'key: files of one key go to the same collector']]
      .map(([value, text]) => el('option', { value, selected: value === cluster.mode }, text)));
  confirm({
    title: `Mode of ${cluster.name}`,
    body: [el('p', {}, el('label', { htmlFor: 'mode' }, 'Mode'), mode), part,
      p(`It holds for files that are taken from then on. It touches none of the ${files(cluster.files)} that wait.`)],
    button: 'Set the mode',
  }, async () => {
    await change('PUT', `v1/clusters/${encodeURIComponent(cluster.name)}`, { mode: mode.value, key: mode.value === 'key' ? key.value : '' });
    notify(`${cluster.name} has the mode ${mode.value}.`);
  });
}

// move counts at every outbox first, and then moves what was counted, and nothing that came later.
export function move(row, others) {
  const to = el('select', { id: 'to', onchange: () => recount() },
    el('option', { value: '' }, 'whoever the rules say'),
    ...[`${row.cluster}@`, ...others].filter((name) => name !== row.queue).map((name) => el('option', { value: name }, name.endsWith('@') ? `any collector of ${row.cluster}` : name)));
  const status = p('Counting …');
  let counted = [];
  const submit = confirm({ title: `Move what waits for ${row.collector || `any of ${row.cluster}`}`, body: [el('p', {}, el('label', { htmlFor: 'to' }, 'To'), to), status], button: 'Move' }, async () => {
    let done = 0, left = 0;
    for (const c of counted) {
      const got = await call('v1/queues/move', { node: c.node }, { ...c.change, before: c.time });
      done += got.files;
      left += got.left || 0;
    }
    notify(`${files(done)} moved${left ? `; ${files(left)} stay, since they are being sent, or others get them as well` : ''}.`);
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
      status.textContent = `${files(n)} of ${count(now.length, 'outbox', 'outboxes')}. What comes later is not touched.`;
      submit.textContent = `Move ${files(n)}`;
      submit.disabled = n === 0;
    } catch (err) {
      if (destination === to.value) status.textContent = `It can't be done: ${err.message}`;
    }
  };
  recount();
}

// pause keeps files in their queues. what has kind, name and the nodes where that is to be; waiting is how many
// files that holds up now.
export function pause(target, waiting, by) {
  const time = el('select', { id: 'for' }, ...[['1h', 'an hour'], ['4h', 'four hours'], ['24h', 'a day'], ['', 'until somebody resumes']]
    .map(([value, text]) => el('option', { value }, text)));
  const why = el('input', { id: 'why', maxLength: 200, autocomplete: 'off' });
  confirm({
    title: `Pause ${target.kind} ${target.name}?`,
    body: [p(`${files(waiting)} that wait now, and those that come, stay in the queue meanwhile. New files are still taken.`),
      el('p', {}, el('label', { htmlFor: 'for' }, 'For'), time), el('p', {}, el('label', { htmlFor: 'why' }, 'Why'), why)],
    button: 'Pause',
  }, async () => {
    for (const node of target.nodes) await call('v1/pause', { node }, { kind: target.kind, name: target.name, for: time.value, by, why: why.value });
    notify(`${target.kind} ${target.name} is paused on ${count(target.nodes.length, 'node', 'nodes')}.`);
  });
}

export async function resume(row) {
  try {
    await call('v1/resume', { node: row.node_id }, { kind: row.kind, name: row.name });
    notify(`${row.kind} ${row.name} goes on.`);
  } catch (err) {
    notify(err.message, true);
  }
  document.dispatchEvent(new Event('changed'));
}
