// The operator's actions. Each confirmation dialog shows how many files the action affects.

import { call, readResponse, request } from './api.js';
import { el, notify } from './dom.js';
import { count, files } from './format.js';
import { changed, state } from './state.js';

const dialog = document.querySelector('#dialog');

// confirm opens a dialog that runs action when the user submits it, and returns the submit button. If mustType is
// above 10, the user must first type that number. If action returns a function, it is called after the dialog has closed.
export function confirm({ title, body, button, mustType = 0, danger = false }, action) {
  const submit = el('button', { className: danger ? 'danger' : 'main' }, button);
  const typed = mustType > 10 && el('input', { inputMode: 'numeric', autocomplete: 'off', id: 'typed' });
  const form = el('form', {
    onsubmit: async (event) => {
      event.preventDefault();
      if (submit.disabled) return;
      submit.disabled = true;
      let next;
      try {
        next = await action();
      } catch (err) {
        notify(`The action failed and may be incomplete: ${err.message}`, true);
      }
      dialog.close();
      changed();
      next?.();
    },
  }, el('h2', { id: 'dialog-title' }, title), ...body);
  if (typed) {
    submit.disabled = true;
    typed.addEventListener('input', () => { submit.disabled = typed.value.replace(/[\s,.]/g, '') !== String(mustType); });
    form.append(el('label', { htmlFor: 'typed' }, `Type ${mustType} to confirm`), typed);
  }
  form.append(el('p', { className: 'buttons' }, el('button', { type: 'button', onclick: () => dialog.close() }, 'Cancel'), submit));
  openDialog(form);
  return submit;
}

// openDialog shows a form in the dialog, in place of any other.
export function openDialog(form) {
  dialog.close();
  dialog.replaceChildren(form);
  dialog.showModal();
}

export const closeDialog = () => dialog.close();

// A closed dialog must not keep an invitation in the document.
dialog.addEventListener('close', () => dialog.open || dialog.replaceChildren());

const p = (text) => text && el('p', {}, text);

const change = (method, path, body) => request(path, { method, body: body && JSON.stringify(body) }).then(readResponse);

// queueButtons returns the actions for a queue or pool, for setButtons. If brief is set, it returns only the actions
// that can clear a problem.
export function queueButtons(q, { brief = false } = {}) {
  if (!state.view.operate) return [];
  const blocked = q.in.find((queue) => queue.blocked_by);
  const isDraining = q.state === 'draining';
  const awaitsWindow = q.reason_code === 'send-window'; // the window applies to every destination
  const needsMove = q.status === 'stuck' && q.detail?.remedy?.some((part) => part.step?.command === 'queue move');
  return [
    blocked && ['Skip the file …', () => skip(blocked, q.name), 'main'],
    q.files && !(brief && awaitsWindow) && ['Move …', () => move(q), brief && !blocked && needsMove ? 'main' : ''],
    q.state && !state.view.static && (!brief || (q.unreachable && !isDraining)) && [isDraining ? 'Stop draining …' : 'Drain …', () => drain(q)],
    !brief && q.nodes.length && ['Pause …', () => pause({ kind: 'queue', name: q.queue, label: `the queue for ${q.name}`, nodes: q.nodes }, q.files)],
  ];
}

// skip makes the first file of an ordered queue a dead letter. The request names the file, so the node rejects it if
// another file has become the first.
function skip({ node, node_name: nodeName, spool, queue, blocked_by: name, files: total }, destination) {
  confirm({
    title: `Skip ${name}?`, button: 'Skip the file',
    body: [p(`The file blocks the ordered queue for ${destination} in outbox ${spool} on ${nodeName}. It becomes a dead letter, and the ${files(total - 1)} behind it can be delivered.`),
      p('If you retry the dead letter later, it arrives out of order.')],
  }, async () => {
    await call('v1/queues/skip', { node }, { spool, queue, name });
    notify(`${name} is skipped and is now a dead letter.`);
  });
}

function drain(row) {
  const undo = row.state === 'draining';
  const path = `v1/clusters/${encodeURIComponent(row.cluster)}/collectors/${encodeURIComponent(row.collector)}/drain`;
  confirm({
    title: undo ? `Stop draining ${row.name}?` : `Drain ${row.name}?`,
    body: [p(undo ? 'The inbox will receive new files again.' : `The inbox will receive no new files. The ${files(row.files)} already queued for it may still be delivered to it.`),
      p(!undo && row.retained && `Its consumer has not processed ${files(row.retained.files)} yet. Senders send such files again if the inbox is removed.`)],
    button: undo ? 'Stop draining' : 'Drain',
  }, async () => {
    await change('POST', undo ? `${path}?undo` : path);
    notify(undo ? `${row.name} receives new files again.` : `${row.name} is draining and receives no new files.`);
  });
}

export function setMode(cluster) {
  const key = el('input', { id: 'key', value: cluster.key, autocomplete: 'off', spellcheck: false });
  const part = el('p', { hidden: cluster.mode !== 'key' }, el('label', { htmlFor: 'key' }, 'Routing key pattern: a regular expression for the file name, whose first group is the routing key'), key);
  const mode = el('select', { id: 'mode', onchange: () => { part.hidden = mode.value !== 'key'; } },
    ...[['all', 'all: each inbox gets every file'], ['one', 'one: each file goes to one inbox'], ['key', 'key: files with the same routing key go to the same inbox']]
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
function move(row) {
  const to = el('select', { id: 'to', onchange: () => recount() }, el('option', { value: '' }, 'apply the routing rules again'));
  addDestinations(to, row).catch((err) => notify(`Cannot list the destinations: ${err.message}`, true));
  const status = p('Counting …');
  let counted = [];
  const submit = confirm({ title: `Move the files queued for ${row.collector ? row.name : `any inbox of ${row.cluster}`}`, body: [el('p', {}, el('label', { htmlFor: 'to' }, 'To'), to), status], button: 'Move' }, async () => {
    let done = 0, left = 0;
    for (const c of counted) {
      const got = await call('v1/queues/move', { node: c.node }, { ...c.change, before: c.time });
      done += got.files;
      left += got.left || 0;
    }
    notify(`${files(done)} moved${left ? `; ${files(left)} not moved (in flight, or also queued for other inboxes)` : ''}.`);
  });
  const recount = async () => {
    const destination = to.value;
    submit.disabled = true;
    try {
      const now = await Promise.all(row.in.map(async (queue) => {
        const c = { spool: queue.spool, queue: row.queue, to: destination };
        const got = await call('v1/queues/move', { node: queue.node }, { ...c, dry_run: true });
        return { node: queue.node, change: c, time: got.time, files: got.files, left: got.left || 0 };
      }));
      if (destination !== to.value) return;
      counted = now;
      const n = now.reduce((sum, c) => sum + c.files, 0);
      const shared = now.reduce((sum, c) => sum + c.left, 0);
      status.textContent = `${files(n)} in ${count(now.length, 'outbox', 'outboxes')}. Files that arrive after this count are not affected.`;
      if (shared) status.append(` ${files(shared)} would stay, because files that other inboxes also receive cannot be routed again. Choose a destination to move them.`);
      submit.textContent = `Move ${files(n)}`;
      submit.disabled = n === 0;
    } catch (err) {
      if (destination === to.value) status.textContent = `Cannot move the files: ${err.message}`;
    }
  };
  recount();
}

// addDestinations offers the other collectors of a queue's cluster, and the pool of each cluster.
async function addDestinations(select, row) {
  const [queues, clusters] = await Promise.all([loadAll({ list: 'queues', of: row.cluster }), loadAll({ list: 'clusters' })]);
  const options = [
    ...queues.filter((q) => q.state).map((q) => [q.queue, `${q.name}${q.unreachable ? ' (unreachable)' : ''}`]),
    ...clusters.filter((c) => c.mode).map((c) => [`${c.name}@`, `any inbox of ${c.name}`]),
  ];
  options.sort((a, b) => a[1].localeCompare(b[1], 'en', { numeric: true }));
  select.append(...options.filter(([value]) => value !== row.queue).map(([value, text]) => el('option', { value }, text)));
}

// loadAll returns the rows of all pages of a list.
export async function loadAll(parameters) {
  const first = await call('page/rows.json', parameters);
  const starts = Array.from({ length: Math.ceil(first.total / first.size) - 1 }, (_, i) => (i + 1) * first.size);
  const rest = await Promise.all(starts.map((from) => call('page/rows.json', { ...parameters, from })));
  return [first, ...rest].flatMap((list) => list.rows);
}

// pause holds files in their queues. target has the kind and name of the pause, the nodes on which to apply it,
// and optionally a label. waiting is the number of files that are queued now.
export function pause(target, waiting) {
  const label = target.label || `${target.kind} ${target.name}`;
  const by = `the web page on ${state.view.node}`;
  const time = el('select', { id: 'for' }, ...[['1h', '1 hour'], ['4h', '4 hours'], ['24h', '1 day'], ['', 'until resumed']]
    .map(([value, text]) => el('option', { value }, text)));
  const why = el('input', { id: 'why', maxLength: 200, autocomplete: 'off' });
  confirm({
    title: `Pause ${label}?`,
    body: [p(`Delivery stops, and the ${files(waiting)} now queued will wait. New files are still added to the queue.`),
      el('p', {}, el('label', { htmlFor: 'for' }, 'Duration'), time), el('p', {}, el('label', { htmlFor: 'why' }, 'Reason'), why)],
    button: 'Pause',
  }, async () => {
    for (const node of target.nodes) await call('v1/pause', { node }, { kind: target.kind, name: target.name, for: time.value, by, why: why.value });
    notify(`Paused ${label} on ${count(target.nodes.length, 'node', 'nodes')}.`);
  });
}

// resume ends a pause. target has the same fields as for pause.
export async function resume({ kind, name, label = `${kind} ${name}`, nodes }) {
  try {
    for (const node of nodes) await call('v1/resume', { node }, { kind, name });
    notify(`Resumed the ${label}.`);
  } catch (err) {
    notify(err.message, true);
  }
  changed();
}

// filesForSite says how many files the members hold for the inboxes of a site.
export const filesForSite = ({ queued_for: queued, retained_for: retained }) => [
  p(queued && `Members have ${files(queued)} queued for the site.`),
  p(retained && `Members retain ${files(retained)} that the site has received and not processed yet.`),
].filter(Boolean);

export function removeSite(site) {
  const collectors = site.collectors?.length ? ` and its ${count(site.collectors.length, 'inbox', 'inboxes')}` : '';
  const held = filesForSite(site);
  confirm({
    title: `Remove site ${site.name}?`, danger: true, button: 'Remove the site',
    body: [p(`Do this only if the site is retired. The network forgets the site${collectors}. No files are deleted.`),
      ...held, p(held.length && 'In a cluster of mode one or key, these files go to other inboxes. In a cluster of mode all, they keep their queues stuck until you move or drop them.'),
      p(site.files ? `The site last reported ${files(site.files)} that it has not delivered.` : 'The site last reported no files in its own outboxes.'),
      p(site.retained && `The site has the second copy of ${files(site.retained.files)} that no consumer has processed yet.`)],
  }, async () => {
    await change('DELETE', `v1/sites/${encodeURIComponent(site.id)}`);
    notify(`Site ${site.name} is removed.`);
  });
}
