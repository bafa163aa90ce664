// This script feeds the report stream to the chart, shows a banner when reports stop, and mounts
// the relay diagram.

import { Chart } from './chart.js';

const QUIET = 3000; // ms without a report before the banner appears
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

const byId = (id) => document.getElementById(id);

function put(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// ago formats an age in whole seconds or minutes.
function ago(ms) {
  const s = Math.max(0, Math.floor(ms / 1000));
  if (s < 1) return 'just now';
  return s < 120 ? `${s} s ago` : `${Math.floor(s / 60)} min ago`;
}

function showState(feed) {
  put(byId('points-count'), String(feed.points.length));
  const last = feed.points.at(-1);
  put(byId('data-age'), last ? ago(Date.now() - feed.ahead - Date.parse(last.time)) : 'not yet');
  const banner = byId('banner');
  const silent = feed.silent();
  const quiet = silent >= QUIET;
  banner.hidden = !quiet;
  document.body.classList.toggle('quiet', quiet);
  if (!quiet) return;
  const why = feed.disconnected ? 'The connection to the demo was lost. Reconnecting.' : 'The demo is reachable, but no reports are arriving.';
  put(byId('banner-seconds'), ` for ${Math.floor(silent / 1000)} s`);
  put(byId('banner-why'), `. ${why}`);
}

const chart = new Chart(byId('chart'));
let drawn = '';
const feed = new Feed('events', () => queueMicrotask(() => {
  showState(feed);
  const now = feed.points.map(nameOf).join();
  if (now !== drawn) chart.show(feed.points);
  drawn = now;
}));

import('./relay/relay.js')
  .then(({ mount }) => mount(byId('relay'), 'relay/events'))
  .catch(() => put(byId('relay'), 'The relay diagram could not be loaded.'));

// Link to the nodes' own pages if they have loopback addresses, which this browser can reach.
fetch('relay/picture').then((response) => response.json()).then(({ nodes }) => {
  const near = nodes.filter((node) => /^127\.|^localhost:/.test(node.address));
  if (near.length) byId('nodes').append('Node pages: ');
  for (const node of near) {
    const link = document.createElement('a');
    link.href = `//${node.address}/`;
    link.textContent = node.name;
    byId('nodes').append(link);
  }
}).catch(() => {}); // the diagram reports the error
