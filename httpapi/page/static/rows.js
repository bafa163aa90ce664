// The lists of clusters and nodes, with their queues, outboxes and inboxes.

import { queueButtons, pause, resume, setMode } from './actions.js';
import { progress } from './directories.js';
import { badge, el, message, setButtons, setChildren, syncList, when } from './dom.js';
import { backlog, count, duration, files, join, number, retained, secondsSince, senders, size, unfinished, workerCounts } from './format.js';
import { PagedList, cells, expandable, heading } from './list.js';
import { state } from './state.js';

export function clusterList() {
  return new PagedList({
    query: () => ({ list: 'clusters', filter: state.filter }),
    id: (c) => c.name,
    make: () => expandable(clusterBody),
    update: (e, c) => e.show(c, ...cells(c, c.mode ? `mode ${c.mode}` : 'not in the table', c.no_worker ? 'no worker' : `${number(c.reachable)} of ${number(c.collectors)} reachable`,
      join(backlog(c.files, c.oldest_s), c.at_sites && `${number(c.at_sites)} of them at sites`, unfinished(c.work)), c.pool ? `${files(c.pool)} for any inbox` : '')),
    heading: heading('Cluster', 'Mode', 'Inboxes', 'Backlog', 'Unassigned'),
    empty: 'No clusters yet. A cluster is created when its first inbox registers.',
  });
}

function clusterBody(row) {
  const buttons = el('p', { className: 'buttons' });
  const notes = el('div', { className: 'notes' });
  const queues = queueList(() => ({ of: row.item.name }));
  return {
    element: el('div', {}, notes, buttons, queues.element),
    load() {
      setChildren(notes, row.item.no_worker && message('remedy', row.item.remedy));
      queues.empty = row.item.no_worker ? '' : 'The cluster has no inboxes.';
      setButtons(buttons, [state.view.operate && !state.view.static && row.item.mode && ['Set mode …', () => setMode(row.item)]]);
      queues.load();
    },
  };
}

// queueList lists the queues of a cluster. selection returns the parameters that select them.
function queueList(selection) {
  return new PagedList({
    query: () => ({ list: 'queues', ...selection(), filter: state.filter }),
    id: (q) => q.queue,
    make: (q) => (q.workers ? expandable(workersBody) : makeRow()),
    update: (e, q) => (q.workers ? updateWorkers(e, q) : updateQueue(e, q)),
  });
}

// workersBody lists the queues behind the folded row of an invitation's workers.
const workersBody = (row) => queueList(() => ({ of: row.item.cluster, workers: row.item.worker_of }));

function updateWorkers(row, q) {
  const figures = join(workerCounts(q.workers), backlog(q.files, q.oldest_s), unfinished(q.work), retained(q.retained));
  row.classList.add('folded');
  row.show(q, badge(q.status), el('b', {}, q.name), el('span', { className: 'soft' }, figures));
}

const makeRow = () => el('div', { className: 'row' }, el('div', { className: 'description' }), el('p', { className: 'buttons' }));

// describe draws a queue, an outbox or an inbox with its status, reason and remedy.
function describe(row, item, name, ...details) {
  setChildren(row.firstChild, badge(item.status), el('b', {}, name), ...details.filter(Boolean).map((detail) => el('span', { className: 'soft' }, ...[detail].flat())),
    progress(item), message('reason', item.reason), item.status !== 'ok' && message('remedy', item.remedy), ...failure(item.retained));
}

// failure names one of the retained files that have failed at their collector.
const failure = (r) => (r?.failed_name ? [message('reason', `${r.failed_name} has failed${r.failed_reason ? `: ${r.failed_reason}` : ''}`), message('remedy', r.remedy)] : []);

// unprotected describes the files of an inbox that no sender retains.
const unprotected = (u) => u?.files && `${files(u.files)} unprotected${u.senders ? `, from senders such as ${u.senders.join(', ')}` : ''}`;

const queueName = (q) => (q.collector ? q.name : `any inbox of ${q.cluster}`);

function updateQueue(row, q) {
  const place = q.collector ? (q.state ? q.name === q.collector && `on ${q.node}` : 'no longer in the table') : 'for any inbox';
  const ofWorker = q.vanished ? { status: 'vanished' } : q.worker_problem;
  const shown = q.status === 'ok' ? { ...q, ...ofWorker } : q;
  describe(row, shown, queueName(q), join(place, q.host && `host ${q.host}`, q.state === 'draining' && 'draining', backlog(q.files, q.oldest_s), senders(q), unfinished(q.work), retained(q.retained)));
  row.firstChild.title = q.collector ? `Inbox id: ${q.collector}` : '';
  setButtons(row.lastChild, queueButtons(q));
}

export function nodeList() {
  return new PagedList({
    query: () => ({ list: 'nodes', filter: state.filter }),
    id: (n) => n.id,
    make: () => expandable(nodeBody),
    update: (e, n) => e.show(n, ...cells(n, n.role === 'client' ? 'site' : n.role, n.version, join(backlog(n.files, n.oldest_s), unfinished(n.work), retained(n.retained)),
      n.disk ? `${size(n.disk.free_bytes)} of ${size(n.disk.size_bytes)} free` : '')),
    heading: heading('Node', 'Role', 'Version', 'Backlog', 'Disk'),
  });
}

function nodeBody(row) {
  const notes = el('div', { className: 'notes' });
  const spools = spoolList(() => row.item.id, () => state.view.operate);
  return {
    element: el('div', {}, notes, spools.element),
    load() {
      setChildren(notes, ...(row.item.warnings || []).map((text) => message('reason', `Warning: ${text}`)));
      spools.load();
    },
  };
}

// spoolList lists the outboxes and inboxes of a node or site. nodeID and mayOperate are functions.
export function spoolList(nodeID, mayOperate) {
  const update = (e, s) => {
    const [row, queues] = e.children;
    const unread = s.files ? `${files(s.files)} unread${s.oldest_s >= 1 ? `, oldest ${duration(s.oldest_s)}` : ''}` : '';
    describe(row, s, `${s.kind} ${s.label}`, join(s.copy ? `copy of ${s.copy.path}` : s.path, s.kind === 'inbox' ? unfinished(s.work) || unread : backlog(s.files, s.oldest_s), s.dead && count(s.dead, 'dead letter'),
      !s.account && s.copy?.unsent && `${files(s.copy.unsent)} not copied`,
      s.saved_bytes && `patches saved ${size(s.saved_bytes)}`, s.previous_version_bytes && `${size(s.previous_version_bytes)} of previous versions`,
      retained(s.retained), s.acknowledge && `acknowledges ${s.acknowledge} files`, unprotected(s.unprotected)),
      s.last_file && ['last file ', when(s.last_file)], s.idle_since && `no file for ${duration(Math.max(0, secondsSince(s.idle_since)))}`);
    const target = { kind: 'outbox', name: s.name, nodes: [nodeID()] };
    setButtons(row.lastChild, [mayOperate() && s.kind === 'outbox' && (s.paused ? ['Resume', () => resume(target)] : ['Pause …', () => pause(target, s.files)])]);
    syncList(queues, s.queues, (q) => q.queue, makeRow, (queue, q) => {
      describe(queue, q, queueName(q), join(backlog(q.files, q.oldest_s), retained(q.retained)));
      setButtons(queue.lastChild, mayOperate() ? queueButtons(q) : []);
    });
  };
  return new PagedList({
    query: () => ({ list: 'spools', of: nodeID() }), id: (s) => s.id, make: () => el('div', {}, makeRow(), el('div', { className: 'inner' })), update,
    empty: 'No outboxes or inboxes are known.',
  });
}
