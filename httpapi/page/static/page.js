// The entry point of the page. It polls the node for the state of the whole network and draws it.

import { drain, move, pause, resume, setMode } from './actions.js';
import { call } from './api.js';
import { showDead } from './dead.js';
import { badge, el, pager, setText, syncList } from './dom.js';
import { count, duration, files, number, size, timestamp } from './format.js';
import './trace.js';

const REFRESH_MS = 4000;
const STALE_MS = 15000; // if refreshes fail, a banner appears when the data is this old

const $ = (id) => document.querySelector(`#${id}`);
const from = { nodes: 0, clusters: 0, dead: 0, pauses: 0 }; // the first visible row of each list
let view = null, loadedAt = 0, timer = 0, loading = false;

async function refresh() {
  clearTimeout(timer);
  if (document.hidden || loading) return;
  loading = true;
  try {
    view = await call('page/network.json', from);
    loadedAt = Date.now();
    draw();
    $('banner').hidden = true;
  } catch (err) {
    const age = loadedAt ? `The data on this page is ${duration((Date.now() - loadedAt) / 1000)} old. ` : '';
    $('banner').textContent = `${age}Cannot load the network status: ${err.message}`;
    $('banner').hidden = Boolean(loadedAt) && Date.now() - loadedAt < STALE_MS;
  }
  loading = false;
  timer = setTimeout(refresh, REFRESH_MS);
}

function draw() {
  setText($('source'), `reported by ${view.node} at ${timestamp(view.time)}`);
  document.title = `${view.summary.stuck ? `(${view.summary.stuck}) ` : ''}Bucket-Relay, ${view.node}`;
  setText($('read-only'), view.operate ? '' : 'Read-only. To make changes, sign in with a token that has the scope admin.');
  drawSummary(view.summary);
  syncList($('clusters-list'), view.clusters.rows, (c) => c.name, makeCluster, updateCluster);
  syncList($('nodes-list'), view.nodes.rows, (n) => n.id, makeNode, updateNode);
  $('pauses').hidden = view.pauses.total === 0;
  syncList($('pauses-list'), view.pauses.rows, (p) => `${p.node_id} ${p.kind} ${p.name}`, makePause, updatePause);
  showDead($('dead-list'), view.dead, view.operate);
  drawEmptyText('clusters', 'No clusters yet. A cluster is created when its first collector registers.');
  drawEmptyText('dead', 'No dead letters.');
  for (const part of Object.keys(from)) drawPager(part);
}

function drawEmptyText(part, text) {
  const list = $(`${part}-list`);
  list.nextElementSibling?.matches('.none') || list.after(el('p', { className: 'none soft' }, text));
  list.nextElementSibling.hidden = view[part].total > 0;
}

function drawPager(part) {
  const card = $(part);
  card.querySelector(':scope > .pager')?.remove();
  card.append(pager(view[part], (row) => {
    from[part] = row;
    refresh();
  }));
}

// drawSummary draws the five tiles at the top. Each tile links to its section.
function drawSummary(f) {
  const disk = f.disk && f.disk.disk;
  const low = disk && (disk.free_bytes < 0.1 * disk.size_bytes || disk.free_bytes < (disk.reserve_bytes || 0));
  const paused = view.pauses.total;
  const items = [
    ['nodes', 'Health', f.stuck ? `${number(f.stuck)} stuck` : f.waiting ? `${number(f.waiting)} waiting` : 'healthy', f.stuck ? 'bad' : f.waiting ? 'warn' : 'good',
      f.stuck || f.waiting ? `of ${count(f.nodes, 'node', 'nodes')}` : ''],
    ['clusters', 'Oldest queued file', f.oldest ? duration(f.oldest.oldest_s) : 'none', f.oldest && f.oldest.status !== 'ok' ? 'warn' : 'good',
      f.oldest ? `for ${f.oldest.collector || f.oldest.cluster}; ${files(f.files)} queued` : ''],
    ['dead', 'Dead letters', number(f.dead), f.dead ? 'bad' : 'good', ''],
    ['nodes', 'Nodes up', `${f.up} of ${f.nodes}`, f.no_leader ? 'bad' : f.up < f.nodes ? 'warn' : 'good', f.no_leader ? 'no leader: delivery continues, but the table cannot change' : f.leader && `leader: ${f.leader}`],
    [paused ? 'pauses' : 'nodes', 'Disks and pauses', disk ? `${size(disk.free_bytes)} free` : 'unknown', low || paused ? 'warn' : 'good',
      `${disk ? `fullest disk, on ${f.disk.name}; ` : ''}${paused ? `${number(paused)} paused` : 'nothing paused'}`],
  ];
  syncList($('summary'), items, (item) => item[1], ([to, title]) => el('a', { href: `#${to}` }, el('span', {}, title), el('b'), el('small')), (e, [, , text, level, detail]) => {
    e.className = level;
    setText(e.querySelector('b'), text);
    setText(e.querySelector('small'), detail || '');
  });
}

function makePause(row) {
  return el('div', { className: 'row' }, el('p', { className: 'description' }), el('button', { type: 'button', onclick: () => resume(row) }, 'Resume'));
}

function updatePause(e, p) {
  setText(e.firstChild, `${p.kind} ${p.name} on ${p.node}, ${p.until ? `until ${timestamp(p.until)}` : 'until resumed'}${p.by ? `, by ${p.by}` : ''}${p.why ? `: ${p.why}` : ''}`);
  e.lastChild.hidden = !view.operate;
}

const pausedBy = () => `the web page on ${view.node}`;

// expandable returns a row that the user can open. While the row is open, fill is called to draw its body.
function expandable(fill) {
  const body = el('div', { className: 'inner' });
  const e = el('details', { ontoggle: () => e.open && fill(e, body) }, el('summary'), body);
  e.fill = () => e.open && fill(e, body);
  return e;
}

// drawSummaryLine draws the heading of an expandable row, unless its content is unchanged.
function drawSummaryLine(e, status, parts, reason) {
  const key = JSON.stringify([status, parts, reason]);
  if (e.dataset.drawn === key) return;
  e.dataset.drawn = key;
  e.firstElementChild.replaceChildren(badge(status), ...parts.filter(Boolean).map((part, i) => el(i ? 'span' : 'b', {}, part)),
    reason ? el('span', { className: 'reason' }, reason) : '');
}

function makeCluster() {
  return expandable(async (e, body) => {
    if (!body.firstChild) body.append(el('p', { className: 'buttons' }), el('div', { className: 'rows' }), el('p', { className: 'pager' }));
    const { name } = e.item;
    const mode = body.firstChild;
    if (view.operate && !view.static && e.item.mode && !mode.firstChild) {
      mode.append(el('button', { type: 'button', onclick: () => setMode(e.item) }, 'Set mode …'));
    }
    await fill(e, body, { cluster: name }, (q) => q.queue, makeQueue, (row, q) => updateQueue(row, q, e));
  });
}

function updateCluster(e, c) {
  e.item = c;
  const alive = c.alive < c.collectors ? `${c.alive} of ${count(c.collectors, 'collector', 'collectors')} reachable` : count(c.collectors, 'collector', 'collectors');
  drawSummaryLine(e, c.status, [c.name, c.mode ? `mode ${c.mode}` : 'not in the table', alive, c.files ? `${files(c.files)} queued, oldest ${duration(c.oldest_s)}` : 'no files queued'], c.reason);
  e.fill();
}

// fill draws the rows below a cluster or a node.
async function fill(e, body, parameters, id, make, update) {
  let list;
  try {
    list = await call('page/rows.json', { ...parameters, from: e.from || 0 });
  } catch {
    return; // refresh reports connection errors in the banner
  }
  e.rows = list.rows;
  syncList(body.querySelector('.rows'), list.rows, id, make, update);
  body.querySelector(':scope > .pager').replaceWith(pager(list, (row) => {
    e.from = row;
    e.fill();
  }));
}

const makeQueue = () => el('div', { className: 'row' }, el('div', { className: 'description' }), el('p', { className: 'buttons' }));

function updateQueue(e, q, cluster) {
  e.item = q;
  const where = q.node ? `on ${q.node}` : q.collector ? 'no longer in the table' : '';
  const state = [q.state === 'draining' && 'draining', q.state && !q.alive && 'unreachable'].filter(Boolean).join(', ');
  drawRow(e.firstChild, q, [q.collector || 'any collector', where, state, q.files ? `${files(q.files)}, oldest ${duration(q.oldest_s)}` : 'no files queued']);
  const labels = [];
  if (view.operate && q.state && !view.static) labels.push(q.state === 'draining' ? 'Stop draining …' : 'Drain …');
  if (view.operate && q.nodes.length) labels.push('Pause …');
  if (view.operate && q.files) labels.push('Move …');
  const buttons = e.lastChild;
  if (buttons.dataset.labels === labels.join()) return;
  buttons.dataset.labels = labels.join();
  buttons.replaceChildren(...labels.map((text) => el('button', {
    type: 'button', 'aria-label': `${text} ${q.queue}`,
    onclick: () => {
      if (text === 'Move …') move(e.item, cluster.rows.filter((r) => r.state).map((r) => r.queue));
      else if (text === 'Pause …') pause({ kind: 'queue', name: e.item.queue, nodes: e.item.nodes }, e.item.files, pausedBy());
      else drain(e.item);
    },
  }, text)));
}

// drawRow draws a queue, an outbox or an inbox with its status, reason and remedy.
function drawRow(e, item, parts) {
  const key = JSON.stringify([item.status, parts, item.reason, item.remedy]);
  if (e.dataset.drawn === key) return;
  e.dataset.drawn = key;
  e.replaceChildren(badge(item.status), ...parts.filter(Boolean).map((part, i) => el(i ? 'span' : 'b', {}, part)));
  if (item.reason) e.append(el('span', { className: 'reason' }, item.reason));
  if (item.remedy) e.append(el('span', { className: 'remedy' }, item.remedy));
}

function makeNode() {
  return expandable((e, body) => {
    if (!body.firstChild) body.append(el('div', { className: 'rows' }), el('p', { className: 'pager' }));
    const pauseOutbox = (row) => pause({ kind: 'outbox', name: row.item.name, nodes: [e.item.id] }, row.item.files, pausedBy());
    return fill(e, body, { node: e.item.id }, (s) => s.id, () => {
      const row = el('div', { className: 'row' }, el('div', { className: 'description' }));
      row.append(el('button', { type: 'button', onclick: () => pauseOutbox(row) }, 'Pause …'));
      return row;
    }, (row, s) => {
      row.item = s;
      row.lastChild.hidden = s.kind !== 'outbox' || !view.operate;
      drawRow(row.firstChild, s, spoolParts(s));
    });
  });
}

function spoolParts(s) {
  const state = s.kind === 'inbox' ? 'unread' : 'queued';
  return [`${s.kind} ${s.name}`, s.files ? `${files(s.files)} ${state}${s.oldest_s >= 1 ? `, oldest ${duration(s.oldest_s)}` : ''}` : '',
    s.dead ? count(s.dead, 'dead letter', 'dead letters') : '', s.last_file ? `last file at ${timestamp(s.last_file)}` : ''];
}

function updateNode(e, n) {
  e.item = n;
  const disk = n.disk ? `${size(n.disk.free_bytes)} of ${size(n.disk.size_bytes)} free` : '';
  const reason = [n.reason, n.remedy].filter(Boolean).join('. Remedy: ');
  drawSummaryLine(e, n.status, [n.name, n.role, n.version, n.files ? `${files(n.files)} queued` : '', disk], reason);
  e.fill();
}

document.addEventListener('changed', refresh);
document.addEventListener('visibilitychange', refresh);
refresh();
