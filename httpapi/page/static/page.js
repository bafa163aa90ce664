// The entry point of the page. It polls the node for the state of the whole network and draws it.

import { call, hasSession, logOut, poll } from './api.js';
import { Chart } from './chart.js';
import { deadList } from './dead.js';
import { directoryList } from './directories.js';
import { $, el, setChildren, setText, syncList } from './dom.js';
import { drawFlow } from './flow.js';
import { count, duration, join, number, rate, relative, retainedCounts, setNodeTime, size, speed, timestamp, unfinished } from './format.js';
import { countFaults, drawProblems } from './problems.js';
import { clusterList, nodeList } from './rows.js';
import { storedSession } from './session.js';
import { siteView } from './sites.js';
import { drawStages, totalOf } from './stages.js';
import { show, state } from './state.js';
import { recentList } from './trace.js';

const REFRESH_MS = 2500;
const STALE_MS = 10000; // a banner appears when the data is this old

const tabs = { clusters: clusterList(), nodes: nodeList(), dead: deadList(), recent: recentList() };
const sites = siteView($('sites'));
const directories = directoryList($('directories'));
let tab = 'clusters', loadedAt = 0, failure = '';
let isUnitChosen = false;

const whole = (value) => number(Math.round(value));
const directions = [{ name: 'received by inboxes', area: true }, { name: 'sent by outboxes' }];
const traffic = new Chart($('traffic'), { format: whole, series: directions });
const bytes = new Chart($('bytes'), { format: speed, tick: size, left: 58, leastTop: 4000, series: directions });
const queued = new Chart($('queued'), { format: whole, series: [{ name: 'queued', area: true, colour: 3 }, { name: 'of them at sites', colour: 4 }] });

async function load() {
  try {
    state.view = await call('page/network.json', { filter: state.filter });
    loadedAt = Date.now();
    failure = '';
  } catch (err) {
    failure = err.message;
  }
  drawBanner();
  if (failure) return;
  setNodeTime(state.view.time);
  draw(state.view);
  await Promise.all((showsSites() ? [sites] : [directories, tabs[tab]]).map((list) => list.load()));
}

// drawBanner warns about old data. It also runs on a timer, because a request may hang.
function drawBanner() {
  const age = Date.now() - loadedAt;
  const stale = loadedAt ? age > STALE_MS && !document.hidden : Boolean(failure);
  $('banner').hidden = !stale;
  document.body.classList.toggle('stale', stale);
  if (!stale) return;
  const why = failure ? `Cannot load the network status: ${failure}` : 'Waiting for the node.';
  setText($('banner'), `${loadedAt ? `The data on this page is ${duration(age / 1000)} old. ` : ''}${why}`);
}

function draw(view) {
  document.body.classList.remove('loading');
  setText($('source'), `${view.node}, ${timestamp(view.time)}`);
  const faults = countFaults(view.problems);
  document.title = `${faults ? `(${faults}) ` : ''}Bucket-Relay, ${view.node}`;
  $('logout').hidden = !hasSession();
  $('read-only').hidden = view.operate;
  if (view.site) setText($('read-only'), 'Read-only. This page shows only this site.');
  drawProblems(view);
  drawSummary(view);
  drawStages($('stages'), view.jobs);
  drawFlow($('diagram'), view.flow, { select: show, empty: state.filter ? 'Nothing matches the filter.' : 'No clusters yet. A cluster is created when its first inbox registers.' });
  drawCharts(view);
  for (const time of document.querySelectorAll('time')) setText(time, relative(time.dateTime)); // also in lists that do not reload
  const totals = { clusters: view.summary.clusters, nodes: view.summary.nodes, dead: view.summary.dead };
  for (const [name, total] of Object.entries(totals)) setText($(`tab-${name}`).lastChild, number(total));
  drawViews(view);
}

const showsSites = () => location.hash === '#sites';

// drawViews updates the links to the two views. A static network has no sites, and a site knows no others.
function drawViews({ summary, site, static: isStatic }) {
  const [total, troubled] = $('view-sites').children;
  $('views').hidden = (isStatic || site) && !showsSites();
  setText(total, number(summary.sites));
  setText(troubled, `${number(summary.sites - summary.sites_ok)} not ok`);
  troubled.hidden = summary.sites_ok === summary.sites;
}

// selectView shows the view that the URL names, so that bookmarks and the browser's history work.
function selectView() {
  $('sites').hidden = !showsSites();
  document.body.classList.toggle('sites', showsSites());
  $('view-sites').ariaCurrent = showsSites() ? 'page' : null;
  $('view-overview').ariaCurrent = showsSites() ? null : 'page';
}

// speedOf returns the larger direction, because a file between two members counts in both.
const speedOf = (summary) => Math.max(summary.in_bytes_per_s, summary.out_bytes_per_s);

// movesOnlyBytes reports whether files are on their way, and none has arrived in the last minute.
const movesOnlyBytes = (summary) => speedOf(summary) > 0 && !summary.files_per_s;

// jobsTile sums up the stages. It takes the place of the other counts of the same files.
function jobsTile(stages) {
  const [running, waiting, failed] = ['running', 'waiting', 'failed'].map((figure) => totalOf(stages, figure));
  return ['Jobs', 'clusters', `${number(running)} running`, `${number(waiting)} waiting, ${number(failed)} failed`, failed && 'stuck'];
}

function drawSummary({ summary: f, site, jobs }) {
  const hasStages = jobs.stages?.length > 0;
  const disk = f.disk?.disk;
  const low = disk && (disk.free_bytes < 0.1 * disk.size_bytes || disk.free_bytes < (disk.reserve_bytes || 0));
  const leader = f.no_leader ? 'no leader' : f.leader && `leader: ${f.leader}`;
  const contact = f.vanished ? `${count(f.vanished, 'worker has', 'workers have')} vanished` : 'all in contact';
  const tiles = [
    movesOnlyBytes(f) ? ['Transferring', 'clusters', speed(speedOf(f)), 'files are on their way']
      : ['Delivered', 'clusters', rate(f.files_per_s), speedOf(f) ? `files, now ${speed(speedOf(f))}` : 'files in the last minute'],
    ['Queued', 'clusters', number(f.files), f.files ? join(f.at_sites && `${number(f.at_sites)} of them at sites`, `oldest ${duration(f.oldest_s)}`) : f.work?.files ? 'none in outboxes' : 'no files wait'],
    hasStages && jobsTile(jobs.stages),
    !hasStages && f.work && ['At workers', 'clusters', number(f.work.files), unfinished(f.work) || 'none reported', f.slowest?.status],
    !hasStages && f.retained && ['Retained', 'nodes', number(f.retained.files), retainedCounts(f.retained)],
    ['Dead letters', 'dead', number(f.dead), f.dead ? 'not delivered' : 'nothing to review', f.dead && 'stuck'],
    !site && ['Nodes up', 'nodes', `${f.up} of ${f.nodes}`, leader, (f.no_leader || f.up < f.nodes) && 'stuck'],
    f.sites && ['Sites ok', 'sites', `${number(f.sites_ok)} of ${number(f.sites)}`, f.sites_ok < f.sites ? `${count(f.sites - f.sites_ok, 'site')} with problems` : contact, f.sites_ok < f.sites && 'waiting'],
    disk && ['Fullest disk', 'nodes', `${size(disk.free_bytes)} free`, `on ${f.disk.name}`, low && 'waiting'],
  ].filter(Boolean);
  syncList($('summary'), tiles, ([title]) => title, ([, to]) => el('button', { type: 'button', onclick: () => show(to) }), (e, [title, , value, detail, status]) => {
    e.className = `tile ${status || ''}`;
    setChildren(e, el('span', {}, title), el('b', {}, value), el('small', {}, detail));
  });
}

// drawCharts shows the last hour, or at least ten minutes if the nodes started more recently. The queued
// files end with the current totals instead of the last sample, so that the legend agrees with the rest of the page.
function drawCharts({ chart, summary, time }) {
  const axis = { gap: 2500 * chart.step_s, span: 600000 };
  const points = (values) => chart.points.map((p) => ({ t: 1000 * p.t, values: values(p) }));
  traffic.show(points((p) => [p.received, p.sent]), axis);
  bytes.show([...points((p) => [p.in || 0, p.out || 0]), { t: Date.parse(time), values: [summary.in_bytes_per_s, summary.out_bytes_per_s] }], axis);
  if (!isUnitChosen && movesOnlyBytes(summary)) selectUnit('bytes');
  const split = (total, atSites) => (summary.sites ? [total, atSites] : [total]);
  queued.show([...points((p) => split(p.queued + p.at_sites, p.at_sites)), { t: Date.parse(time), values: split(summary.files, summary.at_sites) }], axis);
}

function selectUnit(unit) {
  const inBytes = unit === 'bytes';
  isUnitChosen = true;
  setText($('traffic-title'), inBytes ? 'Bytes per second' : 'Files per minute');
  $('traffic').hidden = inBytes;
  $('bytes').hidden = !inBytes;
  $('unit-files').ariaPressed = String(!inBytes);
  $('unit-bytes').ariaPressed = String(inBytes);
}

function selectTab(name) {
  tab = name;
  for (const other of Object.keys(tabs)) {
    $(`tab-${other}`).ariaSelected = String(other === name);
    $(other).hidden = other !== name;
  }
}

function setFilter(text) {
  state.filter = text.trim();
  for (const input of document.querySelectorAll('input.names')) {
    if (input.value !== text) input.value = text;
  }
  for (const list of [directories, ...Object.values(tabs)]) list.reset();
  refresh();
}

for (const [name, list] of Object.entries(tabs)) {
  $(name).append(list.element);
  $(`tab-${name}`).addEventListener('click', () => {
    selectTab(name);
    if (state.view) list.load();
  });
}
selectTab(tab);
selectView();

const refresh = poll(load, REFRESH_MS);
addEventListener('storage', () => hasSession() && !storedSession() && location.replace('login')); // another tab has logged out
setInterval(drawBanner, 2000);
for (const input of document.querySelectorAll('input.names')) input.addEventListener('input', () => setFilter(input.value));
for (const unit of ['files', 'bytes']) $(`unit-${unit}`).addEventListener('click', () => selectUnit(unit));
$('logout').addEventListener('click', logOut);
document.addEventListener('changed', refresh);
addEventListener('hashchange', () => {
  selectView();
  scrollTo(0, 0);
  refresh();
});
document.addEventListener('show', async ({ detail }) => {
  const filter = !detail.name || detail.name.endsWith('*') ? detail.name : `"${detail.name}"`;
  const openRow = () => {
    const row = [...$(detail.tab).querySelectorAll('details')].find((e) => e.dataset.name === detail.name);
    if (row) row.open = true;
  };
  if (detail.tab === 'sites') {
    location.hash = 'sites';
    selectView();
    await sites.search(filter);
    openRow();
    $('sites').focus({ preventScroll: true });
    return;
  }
  selectTab(detail.tab);
  setFilter(filter);
  await tabs[tab].load();
  openRow();
  $('details').scrollIntoView();
  $(`tab-${tab}`).focus({ preventScroll: true });
});
