// The chart draws three load averages over time in SVG. It uses attributes for sizes and classes
// for colors, because the page forbids inline styles.

const SVG = 'http://www.w3.org/2000/svg';
const SERIES = [
  { key: '1', index: 0, name: '1 min' },
  { key: '5', index: 1, name: '5 min' },
  { key: '15', index: 2, name: '15 min' },
];
const GAP = 4000; // a gap of more than this many ms breaks the line
const SPAN = 30000; // minimum length of the time axis in ms
const STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600].map((s) => s * 1000);

export class Chart {
  constructor(element) {
    this.points = [];
    this.legend = html('ul', 'legend');
    this.when = html('li', 'when');
    this.values = SERIES.map((s) => this.entry(s));
    this.legend.append(...this.values.map((v) => v.item), this.when);
    this.svg = svg('svg', { role: 'img', tabindex: '0', class: 'plot' });
    this.grid = svg('g');
    this.lines = SERIES.map((s) => svg('path', { class: `line s${s.key}`, 'data-series': s.key }));
    this.cursor = svg('g', { class: 'cursor' });
    this.hint = html('p', 'hint');
    this.hint.textContent = 'Waiting for the first report …';
    // Draw the 1-minute average last, on top of the smoother lines.
    this.svg.append(this.grid, ...[...this.lines].reverse(), this.cursor);
    element.replaceChildren(this.legend, this.svg, this.hint);
    this.listen();
    this.resize = new ResizeObserver(() => this.draw());
    this.resize.observe(element);
    this.element = element;
  }

  entry(series) {
    const item = html('li', `s${series.key}`);
    const value = html('b', '');
    item.append(series.name, ' ', value);
    value.textContent = '–';
    return { item, value };
  }

  // show draws reports, oldest first.
  show(points) {
    this.points = points.map((p) => ({ t: Date.parse(p.time), load: p.load }));
    this.draw();
  }

  draw() {
    this.hint.hidden = this.points.length > 0;
    const width = Math.max(260, Math.floor(this.element.clientWidth));
    const height = width > 560 ? 446 : Math.round(Math.max(210, width * 0.62));
    this.svg.setAttribute('viewBox', `0 0 ${width} ${height}`);
    this.svg.setAttribute('width', width);
    this.svg.setAttribute('height', height);
    this.scale = scale(this.points, width, height);
    this.axes();
    SERIES.forEach((s, i) => this.lines[i].setAttribute('d', trace(this.points, s.index, this.scale)));
    this.read();
  }

  axes() {
    const { x, y, box, times, loads } = this.scale;
    const parts = [];
    for (const v of loads.ticks) {
      parts.push(svg('line', { class: v === 0 ? 'base' : 'rule', x1: box.left, x2: box.right, y1: y(v), y2: y(v) }));
      parts.push(text('tick end', box.left - 8, y(v) + 4, v.toFixed(loads.digits)));
    }
    for (const t of times.ticks) {
      parts.push(svg('line', { class: 'base', x1: x(t), x2: x(t), y1: box.bottom, y2: box.bottom + 5 }));
      parts.push(text('tick middle', x(t), box.bottom + 19, clock(t)));
    }
    this.grid.replaceChildren(...parts);
  }

  // read shows the values at the cursor, or the newest values if there is no cursor.
  read() {
    const at = this.picked();
    const point = at ?? this.points.at(-1);
    SERIES.forEach((s, i) => put(this.values[i].value, point ? point.load[s.index].toFixed(2) : '–'));
    put(this.when, at ? `at ${clock(at.t)}` : '');
    this.mark(at);
    const now = this.points.at(-1);
    const values = now ? SERIES.map((s) => `${s.name} ${now.load[s.index].toFixed(2)}`).join(', ') : 'no report yet';
    this.svg.setAttribute('aria-label', `Load average of the last ${this.points.length} reports. Now: ${values}. Use the left and right arrow keys to read individual reports.`);
  }

  mark(at) {
    const { x, y, box } = this.scale;
    const point = at ?? this.points.at(-1);
    const parts = [];
    if (at) parts.push(svg('line', { class: 'hair', x1: x(at.t), x2: x(at.t), y1: box.top, y2: box.bottom }));
    if (point) {
      for (const s of [...SERIES].reverse()) {
        parts.push(svg('circle', { class: `dot s${s.key}`, cx: x(point.t), cy: y(point.load[s.index]), r: at ? 4.5 : 3.5 }));
      }
    }
    this.cursor.replaceChildren(...parts);
  }

  // picked returns the report nearest to the cursor. The cursor is stored as a time because the
  // chart scrolls.
  picked() {
    if (this.cursorTime === undefined || !this.points.length) return undefined;
    const far = (p) => Math.abs(p.t - this.cursorTime);
    return this.points.reduce((best, p) => (far(p) < far(best) ? p : best));
  }

  listen() {
    const pick = (event) => {
      const frame = this.svg.getBoundingClientRect();
      const px = ((event.clientX - frame.left) / frame.width) * this.scale.width;
      this.cursorTime = this.scale.time(px);
      this.read();
    };
    const end = () => {
      this.cursorTime = undefined;
      this.read();
    };
    this.svg.addEventListener('pointermove', pick);
    this.svg.addEventListener('pointerdown', pick);
    this.svg.addEventListener('pointerleave', end);
    this.svg.addEventListener('pointercancel', end);
    this.svg.addEventListener('blur', end);
    this.svg.addEventListener('keydown', (event) => this.key(event));
  }

  key(event) {
    const step = { ArrowLeft: -1, ArrowRight: 1, Home: -Infinity, End: Infinity }[event.key];
    if (event.key === 'Escape') this.cursorTime = undefined;
    else if (step && this.points.length) {
      const last = this.points.length - 1;
      const at = this.picked();
      const from = at ? this.points.indexOf(at) : last + 1;
      this.cursorTime = this.points[Math.min(last, Math.max(0, from + step))].t;
    } else return;
    event.preventDefault();
    this.read();
  }
}

// scale maps times and loads to pixels.
function scale(points, width, height) {
  const end = points.at(-1)?.t ?? Date.now();
  const start = Math.min(points[0]?.t ?? end, end - SPAN);
  const loads = nice(Math.max(0.1, ...points.flatMap((p) => p.load)));
  const letters = loads.top.toFixed(loads.digits).length;
  const box = { left: 16 + letters * 7.5, right: width - 8, top: 10, bottom: height - 28 };
  const x = (t) => box.left + ((t - start) / (end - start)) * (box.right - box.left);
  const y = (v) => box.bottom - (v / loads.top) * (box.bottom - box.top);
  const time = (px) => start + ((px - box.left) / (box.right - box.left)) * (end - start);
  return { width, x, y, time, box, loads, times: { ticks: timeTicks(start, end, box, x) } };
}

// nice chooses round ticks from 0 to above the highest load.
function nice(most) {
  const roughStep = (most * 1.08) / 5;
  const power = 10 ** Math.floor(Math.log10(roughStep));
  const step = [1, 2, 2.5, 5, 10].map((m) => m * power).find((s) => s >= roughStep);
  const n = Math.ceil((most * 1.08) / step);
  const digits = [0, 1, 2, 3].find((d) => Math.abs(step - Number(step.toFixed(d))) < 1e-9) ?? 3;
  return { top: n * step, digits, ticks: Array.from({ length: n + 1 }, (_, i) => i * step) };
}

// timeTicks returns as many round times as fit on the axis.
function timeTicks(start, end, box, x) {
  const most = Math.max(2, Math.floor((box.right - box.left) / 76));
  const step = STEPS.find((s) => (end - start) / s <= most) ?? STEPS.at(-1) * Math.ceil((end - start) / STEPS.at(-1) / most);
  const ticks = [];
  for (let t = Math.ceil(start / step) * step; t <= end; t += step) {
    if (x(t) > box.left + 24 && x(t) < box.right - 22) ticks.push(t);
  }
  return ticks;
}

// trace returns the SVG path of one series, with gaps where reports are missing.
function trace(points, index, { x, y }) {
  return points.map((p, i) => {
    const begins = i === 0 || p.t - points[i - 1].t > GAP;
    return `${begins ? 'M' : 'L'}${x(p.t).toFixed(1)} ${y(p.load[index]).toFixed(1)}`;
  }).join('');
}

const clock = (t) => new Date(t).toLocaleTimeString('en-GB');

function svg(name, attributes = {}) {
  const e = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) e.setAttribute(key, value);
  return e;
}

function text(className, x, y, content) {
  const e = svg('text', { class: className, x, y });
  e.textContent = content;
  return e;
}

function html(name, className) {
  const e = document.createElement(name);
  if (className) e.className = className;
  return e;
}

function put(element, content) {
  if (element.textContent !== content) element.textContent = content;
}
