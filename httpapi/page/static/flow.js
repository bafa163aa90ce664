// The diagram of the network. Each lane shows a cluster between its senders and its inboxes. All rows of a side have
// the same height, so the edges are drawn without measuring the page.

import { el, setChildren, setText, svg, syncList } from './dom.js';
import { count, delay, deliveries, duration, jobCounts, join, localize, number, rate, size, unfinished } from './format.js';

const NOUNS = { outbox: ['outbox', 'outboxes'], inbox: ['inbox', 'inboxes'], site: ['site', 'sites'], '': ['sender', 'senders'] };
const WORKER_NOUNS = ['worker', 'workers'];
const STOPPED = ['stuck', 'down', 'silent'];
const PATH_LENGTH = 20; // characters that fit into a box

// drawFlow draws or updates the diagram in parent. If select is set, boxes are buttons that call select(tab, name).
// empty is the text for a diagram without lanes.
export function drawFlow(parent, flow, { select, empty = '' } = {}) {
  if (!parent.querySelector('.lanes')) {
    parent.classList.add('flow');
    parent.replaceChildren(el('div', { className: 'lane titles', 'aria-hidden': 'true' }, ...['Outboxes', 'Clusters', 'Inboxes'].map((title) => el('span', {}, title))),
      el('div', { className: 'lanes' }), el('p', { className: 'empty' }));
  }
  const [titles, lanes, note] = parent.children;
  const makeBox = () => el(select ? 'button' : 'div', { className: 'box' });
  const makeSide = (side) => el('div', { className: `side ${side}` }, svg('svg', { preserveAspectRatio: 'none', 'aria-hidden': 'true' }), el('div', { className: 'ends' }));
  const makeLane = () => el('div', { className: 'lane', role: 'group' }, makeSide('from'), makeBox(), makeSide('to'), el('p', { className: 'output' }));
  parent.classList.toggle('chained', flow.lanes.some((lane) => lane.next || lane.back));
  syncList(lanes, flow.lanes, (lane) => lane.name, makeLane, (e, lane) => {
    const [from, hub, to, output] = e.children;
    e.classList.toggle('follows', lane.from.some((end) => end.linked));
    to.classList.toggle('workers', Boolean(lane.work));
    drawOutput(output, lane);
    e.ariaLabel = lane.name ? `Cluster ${lane.name}` : 'Outboxes without a cluster';
    drawHub(hub, lane, select);
    drawSide(from, lane.from, lane, makeBox, select);
    drawSide(to, lane.to, lane, makeBox, select);
  });
  titles.hidden = !flow.lanes.length;
  setText(note, flow.hidden ? `${count(flow.hidden, 'more cluster is', 'more clusters are')} not drawn. Use the filter to select clusters.` : flow.lanes.length ? '' : empty);
  note.hidden = !note.textContent;
}

// colour returns the status that colours a box. A group is red only if all of its members have a problem.
const colour = (item, members) => (item.troubled && item.troubled < members ? 'waiting' : item.status);

// drawOutput labels the line that leaves the workers of a lane.
function drawOutput(output, { next, back, to }) {
  const command = to.every((end) => end.worker_of) ? 'work' : 'each --out';
  output.hidden = !next && !back;
  setChildren(output, el('span', {}, el('code', {}, command), ' ', join(next && `to ${next}`, back && `loops back to ${back}`)));
}

function drawHub(box, lane, select) {
  box.className = `box hub ${colour(lane, lane.clusters)}`;
  box.onclick = select && (() => select('clusters', lane.name));
  if (!lane.name) {
    setChildren(box, el('b', {}, 'no cluster'));
    return;
  }
  const lacksInboxes = lane.status !== 'idle' && (lane.reachable < lane.collectors || !lane.collectors);
  const reachable = lane.collectors ? `${number(lane.reachable)} of ${number(lane.collectors)} reachable` : 'no inboxes';
  setChildren(box, el('b', {}, lane.name),
    el('small', {}, join(lane.clusters > 1 ? count(lane.clusters, 'cluster') : lane.mode ? `mode ${lane.mode}` : 'not in the table', lane.files_per_s && rate(lane.files_per_s))),
    el('small', { className: lacksInboxes ? 'alert' : '' }, lane.no_worker ? 'no worker' : reachable),
    lane.pool && el('small', { className: 'pool' }, `${number(lane.pool)} for any inbox`),
    lane.work?.files && el('small', { className: 'pool' }, jobCounts(lane.work)),
    lane.work?.delay && el('strong', { className: 'delay' }, delay(lane.work)));
}

function drawSide(side, ends, lane, makeBox, select) {
  const [edges, rows] = side.children;
  const id = (end) => JSON.stringify([end.kind, end.name, end.node, !end.name && end.troubled > 0]);
  const isFrom = side.classList.contains('from');
  const noInbox = lane.no_worker ? 'no worker' : 'no inboxes';
  side.dataset.empty = ends.length ? '' : isFrom ? 'no known senders' : noInbox;
  syncList(rows, ends, id, () => el('div', {}, makeBox(), el('span', { className: 'label' })), (e, end) => {
    e.className = `end ${edgeState(end)} ${colour(end, end.count)}`;
    e.classList.toggle('linked', Boolean(end.linked));
    e.dataset.node = end.node || '';
    e.dataset.status = end.status;
    drawBox(e.firstChild, end, lane, select);
    drawLabel(e.lastChild, end);
  });
  // The x axis runs from 0 to 100 in the direction of the files. Each row is 10 units high.
  edges.setAttribute('viewBox', `0 0 100 ${10 * Math.max(1, ends.length)}`);
  const order = [...rows.children].map((e) => e.dataset.id);
  syncList(edges, ends, id, () => svg('g', {}, svg('path', { class: 'track' }), svg('path', { class: 'files' })), (g, end) => {
    const y = 10 * order.indexOf(id(end)) + 5, middle = 5 * ends.length;
    const d = isFrom ? `M0 ${y}H62C84 ${y} 78 ${middle} 100 ${middle}` : `M0 ${middle}C22 ${middle} 16 ${y} 38 ${y}H100`;
    g.setAttribute('class', `edge ${edgeState(end)} ${end.files_per_s >= 10 ? 'heavy' : end.files_per_s < 0.2 ? 'light' : ''}`);
    for (const path of g.children) path.setAttribute('d', d);
  });
}

// isSending ignores the retries of an end that has a problem.
const isSending = (end) => end.sending && end.status === 'ok';

function edgeState(end) {
  const status = colour(end, end.count);
  if (end.files_per_s > 0 || isSending(end)) return 'moving';
  if (STOPPED.includes(status)) return 'stopped';
  return status === 'waiting' && end.files ? 'held' : 'idle';
}

// shortPath removes leading directories from a long path, which is the default name of an outbox. The last
// directories tell outboxes apart.
function shortPath(name) {
  if (!name.startsWith('/') || name.length <= PATH_LENGTH) return name;
  const cut = name.indexOf('/', name.length - PATH_LENGTH + 1);
  const tail = name.slice(cut < 0 ? name.lastIndexOf('/') : cut);
  return tail === name ? name : `…${tail}`;
}

// troubleOf prefers the state of a worker to the status of its inbox, unless that inbox is down.
function troubleOf({ work, status, troubled, count: members }) {
  const some = (n, state) => (n < members ? `${number(n)} ${state}` : state);
  if (work?.delay && status !== 'down') return some(work.delayed, work.delay);
  if (troubled) return some(troubled, troubled < members ? 'not ok' : status);
  return work?.stopped && some(work.stopped, 'stopped');
}

// idleText describes workers without figures. A site omits them while its worker keeps up, even if that worker is busy.
function idleText({ work, troubled, vanished }) {
  if (!work.partial) return 'no jobs';
  return troubled || vanished ? 'no current figures' : 'keeping up';
}

function drawBox(box, end, lane, select) {
  const [one, many] = end.worker_of ? WORKER_NOUNS : NOUNS[end.kind];
  const isGroup = end.count > 1;
  const title = end.host || (end.worker_of && end.node) || end.name || count(end.count, one, many);
  const place = isGroup ? end.name && count(end.count, one, many) : end.node && end.node !== title && (!end.collector || end.collector === end.name) ? `on ${end.node}` : one;
  const name = end.work && end.collector === end.name ? `${title} on ${end.node}` : shortPath(title); // a worker has no line for its place
  const trouble = troubleOf(end);
  const vanished = end.vanished && (isGroup ? `${number(end.vanished)} vanished` : 'vanished');
  const showsPlace = !end.work || (isGroup && end.worker_of);
  const details = join(showsPlace && place, vanished, !end.work && end.unread && `${number(end.unread)} unread`);
  const chain = end.work ? !end.work.partial && `${rate(end.work.files_per_s)} done` : end.source && `from ${end.source}`;
  const separator = details || trouble || end.dead ? ' · ' : '';
  box.className = `box ${colour(end, end.count)}`;
  box.title = [join(title, place, vanished), end.source && `Output of ${end.source}`, end.collector && `Inbox id: ${end.collector}`, localize(end.reason || '')].filter(Boolean).join('\n');
  setChildren(box, el('b', {}, name), end.work && el('small', { className: 'work' }, unfinished(end.work) || idleText(end)),
    el('small', {}, details && `${details} `, trouble && el('span', { className: end.troubled ? 'alert' : 'alert waiting' }, `${trouble} `),
      end.dead && el('span', { className: 'alert stuck' }, trouble ? `${number(end.dead)} dead` : count(end.dead, 'dead letter')), !vanished && chain && separator + chain));
  if (!select) return;
  box.onclick = () => {
    if (end.kind === 'inbox') select('clusters', lane.name);
    else select(end.kind === 'site' ? 'sites' : 'nodes', end.node || end.name);
  };
}

// drawLabel writes the rate above the edge and the backlog below it.
function drawLabel(label, end) {
  const extra = (text) => text && el('span', { className: 'extra' }, ` · ${text}`);
  const stillness = isSending(end) ? 'sending' : end.measured ? !end.files && 'idle' : 'rate unknown';
  const speed = end.files_per_s ? `${end.estimated ? '≈ ' : ''}${rate(end.files_per_s)}` : colour(end, end.count) !== 'down' && stillness;
  const waiting = end.kind === 'inbox' && end.count > 1 ? deliveries(end.files) : `${number(end.files)} queued`;
  setChildren(label, el('span', { className: 'rate' }, speed, extra(end.bytes_per_s >= 1000 && `${size(end.bytes_per_s)}/s`)),
    el('span', { className: 'backlog' }, end.files && waiting, extra(end.files && end.oldest_s >= 5 && duration(end.oldest_s))));
}
