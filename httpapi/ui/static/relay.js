// Draws a relay: its nodes, their queued files, and the deliveries between them. The only entry
// point is mount(). Names are untrusted, so text is set only through textContent. Colors and sizes
// are classes and attributes, because the page may forbid inline scripts and styles.

const SVG = 'http://www.w3.org/2000/svg';
const STALE_AFTER = 6000; // ms without an event before the picture is marked as stale
const RECONNECT_AFTER = 12000; // ms without an event before the stream is reopened
const TRAVEL = 1000; // ms for a dot to travel along its edge
const SPREAD = 600; // ms over which the dots of one picture start
const MAX_DOTS = 8; // per edge and picture; more files make the dots larger
const COLOURS = 6; // classes k0 … k5 of the style sheet

// mount draws the relay into element from the server-sent events at url. It returns a function
// that removes the drawing and closes the stream.
export function mount(element, url) {
  styleSheet();
  const view = new View(element);
  const stream = new Stream(url, (picture) => view.show(picture), (silent) => view.silence(silent));
  return () => {
    stream.close();
    view.close();
  };
}

// styleSheet loads relay.css from the script's directory, unless the page already links to it.
function styleSheet() {
  const href = new URL('relay.css', import.meta.url).href;
  if ([...document.querySelectorAll('link[rel=stylesheet]')].some((link) => link.href === href)) return;
  const link = document.createElement('link');
  link.rel = 'stylesheet';
  link.href = href;
  document.head.append(link);
}

// Stream keeps an event stream open while the page is visible. A browser allows few connections
// per server, and background tabs would use them up.
class Stream {
  constructor(url, picture, silence) {
    Object.assign(this, { url, picture, silence, lastEvent: Date.now(), opened: 0, pause: 1000 });
    this.watch = setInterval(() => this.check(), 500);
    this.followVisibility = () => (document.hidden ? this.disconnect() : this.open());
    document.addEventListener('visibilitychange', this.followVisibility);
    this.followVisibility();
  }

  open() {
    this.disconnect();
    this.opened = Date.now();
    this.lastEvent = Math.max(this.lastEvent, this.opened - STALE_AFTER / 2);
    this.source = new EventSource(this.url);
    const alive = () => {
      this.lastEvent = Date.now();
      this.pause = 1000;
      this.silence(0);
    };
    this.source.addEventListener('alive', alive);
    this.source.onmessage = (event) => {
      alive();
      this.picture(JSON.parse(event.data));
    };
    this.source.onerror = () => {
      // EventSource does not reconnect after an HTTP error, so retry with backoff.
      if (this.source?.readyState !== EventSource.CLOSED) return;
      this.disconnect();
      this.retryTimer = setTimeout(() => this.open(), this.pause);
      this.pause = Math.min(this.pause * 2, 8000);
    };
  }

  check() {
    if (document.hidden) return;
    const silent = Date.now() - this.lastEvent;
    if (silent > STALE_AFTER) this.silence(silent);
    if (this.source && silent > RECONNECT_AFTER && Date.now() - this.opened > RECONNECT_AFTER) this.open();
  }

  disconnect() {
    clearTimeout(this.retryTimer);
    this.source?.close();
    this.source = null;
  }

  close() {
    this.disconnect();
    clearInterval(this.watch);
    document.removeEventListener('visibilitychange', this.followVisibility);
  }
}

// View renders pictures into an element.
class View {
  constructor(element) {
    this.root = html('div', 'relay-picture');
    this.status = html('p', 'rp-status');
    this.status.setAttribute('role', 'status');
    this.statusParts = [document.createTextNode(''), html('span', ''), document.createTextNode('')];
    this.statusParts[1].setAttribute('aria-hidden', 'true'); // screen readers should not announce every second
    this.status.append(...this.statusParts);
    this.svg = svg('svg', { role: 'img', class: 'rp-drawing' });
    this.legend = html('ul', 'rp-legend');
    this.notes = html('ul', 'rp-notes');
    this.textVersion = html('ul', 'rp-words');
    this.root.append(this.status, this.svg, this.legend, this.notes, this.textVersion);
    element.replaceChildren(this.root);
    this.setStatus('Connecting to the relay …', 'quiet');
    this.totals = null;
    this.resize = new ResizeObserver(() => this.draw());
    this.resize.observe(this.root);
  }

  close() {
    this.resize.disconnect();
    this.scene?.traffic.stop();
    this.root.remove();
  }

  silence(ms) {
    const old = ms > 0;
    this.root.classList.toggle('rp-old', old && Boolean(this.picture));
    if (old) this.setStatus('No relay status', 'bad', ` for ${Math.floor(ms / 1000)} s`, '. Reconnecting …');
    else if (this.picture) this.setStatus(...summary(this.picture));
  }

  show(picture) {
    this.picture = picture;
    this.setStatus(...summary(picture));
    this.draw();
    this.animate(picture.flows);
  }

  setStatus(text, mood, seconds = '', rest = '') {
    [text, seconds, rest].forEach((part, i) => put(this.statusParts[i], part));
    this.status.dataset.mood = mood;
  }

  draw() {
    if (!this.picture) return;
    family = getComputedStyle(this.root).fontFamily;
    const plan = layout(this.picture, Math.max(280, Math.floor(this.root.clientWidth)));
    if (this.scene?.key !== plan.key) {
      this.scene?.traffic.stop();
      this.scene = new Scene(this.svg, plan);
    }
    this.scene.update(this.picture, plan);
    this.svg.setAttribute('aria-label', `The relay: ${summary(this.picture)[0]} A text version follows.`);
    list(this.legend, legend(this.picture));
    list(this.notes, notes(this.picture).map((text) => ({ text })));
    list(this.textVersion, textVersion(this.picture).map((text) => ({ text })));
  }

  // animate starts dots for the files delivered since the previous picture. It uses the totals,
  // so a missed picture loses no files.
  animate(flows) {
    const now = new Map(flows.map((f) => [flowKey(f), f.total]));
    if (this.totals) {
      for (const [key, total] of now) {
        const files = total - (this.totals.get(key) ?? 0);
        if (files > 0) this.scene.traffic.send(key, files);
      }
    }
    this.totals = now;
  }
}

const flowKey = (f) => JSON.stringify([f.node, f.outbox, f.collector]);

// layout computes all positions for a width in pixels. The plan's key changes when the scene must
// be rebuilt, rather than updated with new texts and classes.
function layout(picture, width) {
  const pad = 12, gap = 14, head = 40, chip = 30, between = 6;
  const column = Math.round(Math.min(190, Math.max(108, width * 0.37)));
  const small = column < 150;
  const colours = new Map(picture.clusters.map((c, i) => [c.name, `k${i % COLOURS}`]));
  const bands = [], outs = [], ports = new Map();
  let y = 22; // below the captions
  for (const node of picture.nodes) {
    const lists = spoolColumns(node);
    const rows = Math.max(1, lists[0].length, lists[1].length);
    const height = head + rows * (chip + between) + pad - between;
    const band = { node: node.name, x: 1, y, width: width - 2, height, chips: [] };
    lists.forEach((spools, side) => spools.forEach((spool, row) => {
      const cluster = side ? spool.cluster : spool.targets[0]?.cluster;
      const at = {
        key: JSON.stringify([node.name, spool.kind, spool.name]), side, name: side ? inboxName(spool, lists[1]) : spool.name,
        x: side ? width - pad - column : pad, y: y + head + row * (chip + between),
        width: column, height: chip, small, colour: colours.get(cluster) ?? 'kx',
      };
      band.chips.push(at);
      if (side) ports.set(spool.collector, { node: node.name, x: at.x, y: at.y + chip / 2 });
      else outs.push({ node: node.name, spool, x: at.x + column, y: at.y + chip / 2 });
    }));
    bands.push(band);
    y += height + gap;
  }
  const edges = [];
  for (const out of outs) {
    for (const target of out.spool.targets) {
      const port = ports.get(target.collector);
      if (!port) continue;
      edges.push({
        key: JSON.stringify([out.node, out.spool.name, target.collector]), from: out.node, to: port.node,
        colour: colours.get(target.cluster) ?? 'kx', a: [out.x, out.y], b: [port.x, port.y],
      });
    }
  }
  const plan = { width, height: y - gap + 1, small, bands, edges };
  plan.key = JSON.stringify(plan);
  return plan;
}

// spoolColumns returns a node's outboxes and inboxes. The inboxes are sorted to match the
// outboxes' destination clusters. In the node's own order, edges would cross needlessly.
function spoolColumns(node) {
  const outs = node.spools.filter((s) => s.kind === 'outbox');
  const order = outs.flatMap((s) => s.targets.map((t) => t.cluster));
  const place = (s) => (order.includes(s.cluster) ? order.indexOf(s.cluster) : order.length);
  const ins = node.spools.filter((s) => s.kind === 'inbox');
  ins.sort((a, b) => place(a) - place(b) || (a.name < b.name ? -1 : 1));
  return [outs, ins];
}

// inboxName returns the cluster name, because collector IDs are often generated. It returns the ID
// if the node has several inboxes in that cluster.
function inboxName(spool, inboxes) {
  const alone = inboxes.filter((s) => s.cluster === spool.cluster).length === 1;
  return alone && spool.cluster ? spool.cluster : spool.name;
}

// Scene holds the SVG elements of one layout.
class Scene {
  constructor(root, plan) {
    this.key = plan.key;
    root.setAttribute('viewBox', `0 0 ${plan.width} ${plan.height}`);
    root.setAttribute('width', plan.width);
    root.setAttribute('height', plan.height);
    root.classList.toggle('rp-small', plan.small);
    const boxes = svg('g'), wires = svg('g'), dots = svg('g'), labels = svg('g');
    label(labels, 'rp-caption', 13, 12, 'outboxes: files waiting');
    label(labels, 'rp-caption rp-right', plan.width - 13, 12, 'inboxes: published');
    root.replaceChildren(boxes, wires, dots, labels);
    this.nodes = new Map(plan.bands.map((band) => [band.node, new NodeBox(band, boxes, labels)]));
    this.edges = plan.edges.map((edge) => {
      const path = svg('path', { class: `rp-edge ${edge.colour}`, d: curve(edge), 'data-edge': edge.key });
      wires.append(path);
      return { ...edge, path };
    });
    this.traffic = new Traffic(dots, this.edges);
  }

  update(picture) {
    const state = new Map(picture.nodes.map((n) => [n.name, n.state]));
    for (const node of picture.nodes) this.nodes.get(node.name).update(node);
    for (const edge of this.edges) {
      edge.open = state.get(edge.from) === 'up' && state.get(edge.to) === 'up';
      edge.path.classList.toggle('rp-cut', state.get(edge.to) !== 'up');
      edge.path.classList.toggle('rp-gone', state.get(edge.from) !== 'up');
      if (!edge.open) this.traffic.clear(edge.key);
    }
  }
}

// NodeBox draws one node as a band with outboxes on the left and inboxes on the right. The middle
// is left free for the edges.
class NodeBox {
  constructor(band, boxes, labels) {
    this.box = svg('g', { class: 'rp-box' });
    this.box.append(svg('rect', { x: band.x, y: band.y, width: band.width, height: band.height, rx: 12 }));
    boxes.append(this.box);
    this.group = svg('g', { class: 'rp-node', 'data-node': band.node });
    labels.append(this.group);
    const base = band.y + 26, right = band.x + band.width - 12;
    const name = fit(band.node, band.width / 2 - 50, NAME);
    label(this.group, 'rp-name', 13, base, name);
    this.crown = crown(13 + textWidth(name, NAME) + 9, base - 14);
    this.role = label(this.group, 'rp-role', right, base, '');
    this.group.append(this.crown);
    this.tip = svg('title');
    this.group.prepend(this.tip);
    this.chips = new Map(band.chips.map((chip) => [chip.key, new Chip(chip, this.group)]));
  }

  update(node) {
    this.group.dataset.state = node.state;
    this.box.dataset.state = node.state;
    this.group.dataset.leader = String(node.leader);
    this.box.dataset.leader = String(node.leader);
    this.crown.classList.toggle('rp-gone', !node.leader);
    put(this.role, statusLabel(node));
    this.role.classList.toggle('rp-bad', node.state !== 'up');
    this.role.classList.toggle('rp-warn', node.state === 'up' && !node.ready);
    put(this.tip, [`${node.name} at ${node.address}`, node.reason].filter(Boolean).join(': '));
    for (const spool of node.spools) {
      this.chips.get(JSON.stringify([node.name, spool.kind, spool.name]))?.update(spool, node);
    }
  }
}

// Chip is one outbox or inbox.
class Chip {
  constructor(at, group) {
    this.group = svg('g', { class: `rp-chip ${at.colour}` });
    const { x, y, width, height, side } = at;
    this.tip = svg('title');
    this.count = svg('text', { class: 'rp-count', x: x + width - (side ? 10 : 19), y: y + 20 });
    this.pill = svg('rect', { class: 'rp-pill', y: y + 5, height: 20, rx: 10 });
    this.end = x + width - (side ? 10 : 19);
    this.text = at.name;
    this.fonts = at.small ? ['400 11.5px', '650 11.5px'] : ['400 12.5px', '650 12.5px']; // of label and count
    this.maxCount = at.small ? 999 : 99999;
    this.start = x + (side ? 14 : 11);
    this.label = svg('text', { class: 'rp-label', x: this.start, y: y + 19.5 });
    this.group.append(
      this.tip,
      svg('rect', { class: 'rp-body', x, y, width, height, rx: 7 }),
      svg('circle', { class: 'rp-port', cx: side ? x : x + width, cy: y + height / 2, r: 4.5 }),
      this.pill,
      this.label,
      this.count,
    );
    group.append(this.group);
  }

  update(spool, node) {
    const inbox = spool.kind === 'inbox';
    const text = compact(inbox ? spool.published : spool.queued, this.maxCount);
    put(this.count, text);
    const width = textWidth(text, this.fonts[1]) + 12;
    this.pill.setAttribute('width', width);
    this.pill.setAttribute('x', this.end - width + 6);
    put(this.label, fit(this.text, this.end - width + (inbox ? 8 : 3) - this.start, this.fonts[0]));
    this.group.dataset.kind = spool.kind;
    this.group.classList.toggle('rp-some', !inbox && spool.queued > 0);
    this.group.classList.toggle('rp-warn', Boolean(spool.reason) || spool.dead > 0);
    put(this.tip, describe(spool, node));
  }
}

// Traffic animates deliveries. Each moving dot is an element with a data-flow attribute.
class Traffic {
  constructor(layer, edges) {
    this.layer = layer;
    this.edges = new Map(edges.map((e) => [e.key, e]));
    this.dots = new Set();
    this.reducedMotion = matchMedia('(prefers-reduced-motion: reduce)');
  }

  stop() {
    cancelAnimationFrame(this.frame);
    this.dots.forEach((dot) => dot.remove());
    this.dots.clear();
  }

  // clear removes the dots and highlights from an edge.
  clear(key) {
    for (const e of [...this.layer.children]) {
      if (e.dataset.flow !== key) continue;
      e.remove();
      this.dots.delete(e);
    }
  }

  send(key, files) {
    const edge = this.edges.get(key);
    if (!edge || !edge.open || this.dots.size > 400) return;
    if (this.reducedMotion.matches) {
      this.light(edge);
      return;
    }
    const n = Math.min(files, MAX_DOTS);
    for (let i = 0; i < n; i++) {
      const dot = svg('circle', { class: `rp-dot ${edge.colour}`, r: 4.5 + Math.min(4, Math.log2(files / n)), 'data-flow': key, cx: edge.a[0], cy: edge.a[1] });
      dot.edge = edge;
      dot.start = performance.now() + (i * SPREAD) / n;
      this.dots.add(dot);
      this.layer.append(dot);
    }
    cancelAnimationFrame(this.frame);
    this.frame = requestAnimationFrame((now) => this.move(now));
  }

  // light highlights an edge briefly. It replaces the dots if the user prefers reduced motion.
  light(edge) {
    const path = svg('path', { class: `rp-lit ${edge.colour}`, d: curve(edge), 'data-flow': edge.key });
    this.layer.append(path);
    setTimeout(() => path.remove(), 700);
  }

  move(now) {
    for (const dot of this.dots) {
      const t = (now - dot.start) / TRAVEL;
      if (t >= 1) {
        dot.remove();
        this.dots.delete(dot);
        continue;
      }
      const [x, y] = point(dot.edge, ease(Math.max(0, t)));
      dot.setAttribute('cx', x.toFixed(1));
      dot.setAttribute('cy', y.toFixed(1));
    }
    if (this.dots.size) this.frame = requestAnimationFrame((next) => this.move(next));
  }
}

// controls returns the control points of an edge's curve, which is horizontal at both ends.
function controls({ a, b }) {
  const bend = (b[0] - a[0]) * 0.5;
  return [[a[0] + bend, a[1]], [b[0] - bend, b[1]]];
}

function curve(edge) {
  const [c, d] = controls(edge);
  return `M${edge.a}C${c} ${d} ${edge.b}`;
}

function point(edge, t) {
  const [c, d] = controls(edge), s = 1 - t;
  return [0, 1].map((i) => s * s * s * edge.a[i] + 3 * s * s * t * c[i] + 3 * s * t * t * d[i] + t * t * t * edge.b[i]);
}

const ease = (t) => (t < 0.5 ? 2 * t * t : 1 - 2 * (1 - t) * (1 - t));

// Text.

// summary returns the status line above the diagram, and its severity.
function summary(p) {
  const up = p.nodes.filter((n) => n.state === 'up').length;
  const nodes = `${up} of ${p.nodes.length} nodes up`;
  if (!up) return ['No node is responding.', 'bad'];
  if (p.no_leader) return [`${nodes}. No leader: files are still delivered, but the table cannot change.`, 'bad'];
  const mood = up < p.nodes.length ? 'warn' : 'good';
  return [p.leader ? `${nodes}, ${p.leader} is the leader.` : `${nodes}.`, mood];
}

function statusLabel(node) {
  if (node.state === 'down') return `down since ${clock(node.since)}`;
  if (node.state === 'unknown') return 'unknown';
  if (!node.ready) return 'not ready';
  return node.leader ? 'leader' : node.role || 'up';
}

function describe(spool, node) {
  const was = node.state === 'up' ? '' : ' at last contact';
  if (spool.kind === 'inbox') return `Inbox ${spool.name} of ${node.name}: ${files(spool.published)} published${was}${because(spool)}`;
  const dead = spool.dead ? `, ${deadLetters(spool.dead)}` : '';
  return `Outbox ${spool.name} of ${node.name}: ${files(spool.queued)} waiting${dead}${was}${because(spool)}`;
}

const because = (spool) => (spool.reason ? `. ${spool.reason}` : '');
const deadLetters = (n) => (n === 1 ? '1 dead letter' : `${n} dead letters`);
const files = (n) => (n === 1 ? '1 file' : `${n} files`);

// notes returns the problems that need attention. It ignores files that were only just queued.
function notes(p) {
  const out = [];
  for (const node of p.nodes) {
    if (node.state === 'down') out.push(`${node.name}, down since ${clock(node.since)}: ${node.reason}`);
    if (node.state === 'unknown' && node.reason) out.push(`${node.name}: ${node.reason}`);
    if (node.state === 'up' && !node.ready) out.push(`${node.name} is not ready: ${node.reason}`);
    for (const s of node.spools) {
      const waits = s.kind === 'outbox' && s.queued > 0 && (s.reason || s.oldest_s >= 2);
      if (waits) out.push(`${node.name}, outbox ${s.name}: ${files(s.queued)} waiting${s.oldest_s ? `, the oldest for ${s.oldest_s} s` : ''}${because(s)}`);
      else if (s.reason) out.push(`${node.name}, ${s.kind} ${s.name}: ${s.reason}`);
      if (s.kind === 'outbox' && s.dead) out.push(`${node.name}, outbox ${s.name}: ${deadLetters(s.dead)}`);
    }
  }
  return out;
}

// textVersion describes the whole diagram for screen readers.
function textVersion(p) {
  const out = [];
  for (const node of p.nodes) {
    out.push(`Node ${node.name}: ${statusLabel(node)}`);
    for (const spool of node.spools) out.push(describe(spool, node));
  }
  for (const c of p.clusters) {
    const members = c.collectors.map((m) => `${m.id} on ${m.node}${m.alive ? '' : ', unreachable'}`);
    out.push(`Cluster ${c.name}, mode ${c.mode}: ${members.join('; ') || 'no collectors'}`);
  }
  return out;
}

function legend(p) {
  return p.clusters.map((c, i) => {
    const alive = c.collectors.filter((m) => m.alive).length;
    return { text: `${c.name}: ${alive} of ${c.collectors.length} collectors`, colour: `k${i % COLOURS}` };
  });
}

const clock = (time) => new Date(time).toLocaleTimeString('en-GB');

// compact abbreviates numbers above most, for example 4321 as 4.3k.
function compact(n, most) {
  if (n <= most) return String(n);
  const [value, unit] = n < 1e6 ? [n / 1000, 'k'] : [n / 1e6, 'M'];
  return (value < 10 ? Math.floor(value * 10) / 10 : Math.floor(value)) + unit;
}

const NAME = '650 16px'; // the font of a node's name in the style sheet, without the family
const ruler = document.createElement('canvas').getContext('2d');

// textWidth returns the width of a text in pixels.
function textWidth(text, font) {
  ruler.font = `${font} ${family}`;
  return ruler.measureText(text).width;
}

let family = 'sans-serif'; // replaced by the diagram's font family when it is drawn

// fit shortens a text to maxWidth pixels.
function fit(text, maxWidth, font) {
  if (textWidth(text, font) <= maxWidth) return text;
  const letters = [...text].slice(0, 200);
  while (letters.length > 1 && textWidth(`${letters.join('')}…`, font) > maxWidth) letters.pop();
  return `${letters.join('')}…`;
}

// Elements.

function svg(name, attributes = {}) {
  const e = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) e.setAttribute(key, value);
  return e;
}

function html(name, className) {
  const e = document.createElement(name);
  e.className = className;
  return e;
}

function label(parent, className, x, y, text) {
  const e = svg('text', { class: className, x, y });
  e.textContent = text;
  parent.append(e);
  return e;
}

function crown(x, y) {
  const g = svg('g', { class: 'rp-crown', transform: `translate(${x} ${y})` });
  g.append(svg('path', { d: 'M1 14 L0 4 L5 8 L9 1 L13 8 L18 4 L17 14 Z' }));
  return g;
}

function put(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// list updates the items of a list with as few DOM changes as possible.
function list(ul, items) {
  while (ul.children.length > items.length) ul.lastElementChild.remove();
  while (ul.children.length < items.length) ul.append(document.createElement('li'));
  items.forEach((item, i) => {
    put(ul.children[i], item.text);
    if (item.colour) ul.children[i].className = item.colour;
  });
}
