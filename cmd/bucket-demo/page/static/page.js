// This script feeds the report stream to the chart, shows a banner when reports stop, and draws the
// relay. The chart and the diagram are the modules of the node's own page.

import { call, poll } from './relay/page/api.js';
import { Chart } from './relay/page/chart.js';
import { $, el, setChildren, setText } from './relay/page/dom.js';
import { drawFlow } from './relay/page/flow.js';

const RELAY_REFRESH = 500; // ms between two updates of the diagram
const QUIET = 3000; // ms without a report before the banner appears
const GAP = 1900; // ms between two reports that interrupt the line: one report is missing
const RECONNECT_AFTER = 15000; // ms without a report before the stream is reopened

const nameOf = (report) => JSON.stringify([report.host, report.seq]);

// Feed manages the event stream and holds the latest reports, sorted by time and without
// duplicates.
class Feed {
  constructor(url, changed) {
    Object.assign(this, { url, changed, points: [], arrived: null, ahead: 0, pause: 500, opened: 0, disconnected: false, began: Date.now() });
    document.addEventListener('visibilitychange', () => this.followVisibility());
    setInterval(() => this.check(), 250);
    this.followVisibility();
  }

  // followVisibility keeps the stream open only while the page is visible. A browser allows six
  // connections per server, and background tabs would use them up.
  followVisibility() {
    if (document.hidden) this.disconnect();
    else this.open();
  }

  open() {
    this.disconnect();
    this.opened = Date.now();
    const source = (this.source = new EventSource(this.url));
    source.onopen = () => {
      this.disconnected = false;
      this.pause = 500;
      this.changed();
    };
    source.addEventListener('clock', (event) => this.clock(JSON.parse(event.data)));
    source.addEventListener('points', (event) => this.all(JSON.parse(event.data)));
    source.onerror = () => {
      this.disconnected = true;
      // EventSource does not reconnect after an HTTP error, so retry with backoff.
      if (source.readyState === EventSource.CLOSED && source === this.source) {
        this.disconnect();
        this.retryTimer = setTimeout(() => this.open(), this.pause);
        this.pause = Math.min(this.pause * 2, 5000);
      }
      this.changed();
    };
  }

  disconnect() {
    clearTimeout(this.retryTimer);
    this.source?.close();
    this.source = null;
  }

  // clock records the offset from the server's clock and the arrival time of the last report.
  clock({ now, silent_s: silent }) {
    this.ahead = Date.now() - Date.parse(now);
    this.arrived = silent < 0 ? null : Date.now() - silent * 1000;
  }

  all(reports) {
    this.points = reports;
    this.changed();
  }

  // silent returns the milliseconds since the last report.
  silent() {
    return Date.now() - (this.arrived ?? this.began);
  }

  check() {
    if (document.hidden) return;
    // A stream can stay open without data if the server is suspended or the network fails.
    if (this.source && this.silent() > RECONNECT_AFTER && Date.now() - this.opened > RECONNECT_AFTER) this.open();
    this.changed();
  }
}

// ago formats an age in whole seconds or minutes.
function ago(ms) {
  const s = Math.max(0, Math.floor(ms / 1000));
  if (s < 1) return 'just now';
  return s < 120 ? `${s} s ago` : `${Math.floor(s / 60)} min ago`;
}

// countMissing counts the reports that are absent between two reports of the same host. A sensor that
// restarts counts from 1 again, which is no gap.
function countMissing(points) {
  const last = new Map();
  let missing = 0;
  for (const { host, count } of points) {
    if (count > last.get(host)) missing += count - last.get(host) - 1;
    last.set(host, count);
  }
  return missing;
}

function showState(feed) {
  const missing = countMissing(feed.points);
  setText($('missing-count'), String(missing));
  $('missing').className = missing > 0 ? 'waiting' : '';
  setText($('points-count'), String(feed.points.length));
  const last = feed.points.at(-1);
  setText($('data-age'), last ? ago(Date.now() - feed.ahead - Date.parse(last.time)) : 'not yet');
  const banner = $('banner');
  const silent = feed.silent();
  const quiet = silent >= QUIET;
  banner.hidden = !quiet;
  document.body.classList.toggle('quiet', quiet);
  if (!quiet) return;
  const why = feed.disconnected ? 'The connection to the demo was lost. Reconnecting.' : 'The demo is reachable, but no reports are arriving.';
  setText($('banner-seconds'), ` for ${Math.floor(silent / 1000)} s`);
  setText($('banner-why'), `. ${why}`);
}

const chart = new Chart($('chart'), {
  series: [{ name: 'over 1 min', area: true }, { name: 'over 5 min' }, { name: 'over 15 min' }],
  format: (load) => load.toFixed(2),
  leastTop: 1,
  hint: 'Waiting for the first report …',
});
let drawn = '';
const feed = new Feed('events', () => queueMicrotask(() => {
  showState(feed);
  const now = feed.points.map(nameOf).join();
  if (now !== drawn) chart.show(feed.points.map((p) => ({ t: Date.parse(p.time), values: p.load })), { gap: GAP, span: 30000 });
  drawn = now;
}));

function showRelayStatus(status, text) {
  $('relay-status').className = status;
  setText($('relay-status'), text);
}

// showNodeLinks links to the nodes' own pages if they have loopback addresses, which this browser
// can reach.
function showNodeLinks(nodes) {
  const links = nodes.filter((node) => /^127\.|^localhost:/.test(node.address)).map((node) => el('a', { href: `//${node.address}/` }, node.name));
  setChildren($('nodes'), links.length && "Open the operator's page on", ...links);
}

poll(async () => {
  try {
    const { flow, summary } = await call('relay/page/network.json');
    flow.lanes.sort((a, b) => (b.name === 'visualize') - (a.name === 'visualize')); // in the order of a report's route
    drawFlow($('relay'), flow, { empty: 'No inbox has registered yet.' });
    const leader = summary.no_leader ? ', no leader' : summary.leader && `, ${summary.leader} is the leader`;
    showRelayStatus(summary.no_leader || summary.up < summary.nodes ? 'waiting' : 'ok', `${summary.up} of ${summary.nodes} nodes up${leader}`);
    showNodeLinks(await call('relay/nodes'));
    document.body.classList.remove('stale');
  } catch (err) {
    showRelayStatus('down', `No relay status: ${err.message}`);
    document.body.classList.add('stale');
  }
}, RELAY_REFRESH);
