// A line chart over time, drawn in SVG. The pointer and the arrow keys select the point whose values the legend shows.

import { el, setChildren, svg } from './dom.js';
import { timestamp } from './format.js';

const TIME_STEPS = [5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600].map((seconds) => 1000 * seconds);
const MARGIN = { top: 8, right: 8, bottom: 22, left: 44 };
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 2 });

export class Chart {
  // series is a list of { name, area, colour }. format formats a value for the legend. leastTop is the lowest value
  // at which the vertical axis may end. tick formats a value for that axis, whose labels are left pixels wide.
  constructor(parent, { series, format, leastTop = 4, tick = compact.format, left = MARGIN.left, hint = 'The first values appear within a minute.' }) {
    Object.assign(this, { series, format, leastTop, tick, left, points: [], selected: null });
    this.legend = el('p', { className: 'legend' });
    this.drawing = svg('g');
    this.cursor = svg('g');
    this.plot = svg('svg', { class: 'plot', role: 'img', tabindex: 0 }, this.drawing, this.cursor);
    this.hint = el('p', { className: 'hint' }, hint);
    parent.classList.add('chart');
    parent.replaceChildren(this.legend, this.plot, this.hint);
    this.listen();
    new ResizeObserver(() => this.draw()).observe(this.plot);
  }

  listen() {
    this.plot.addEventListener('pointermove', (event) => {
      const x = event.clientX - this.plot.getBoundingClientRect().left;
      const distance = (p) => Math.abs(this.x(p.t) - x);
      this.select(this.points.reduce((best, p) => (distance(p) < distance(best) ? p : best), this.points[0]));
    });
    this.plot.addEventListener('keydown', (event) => {
      const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (step) this.select(this.points[this.points.indexOf(this.current()) + step] || this.current());
    });
    for (const name of ['pointerleave', 'blur']) this.plot.addEventListener(name, () => this.select(null));
  }

  // show draws points, which are { t, values } in time order. A line is broken where points are more than gap ms
  // apart. The time axis covers at least span ms.
  show(points, { gap, span }) {
    Object.assign(this, { points, gap, span });
    this.draw();
  }

  select(point) {
    this.selected = point?.t;
    this.drawCursor();
  }

  current() {
    return this.points.find((p) => p.t === this.selected) || this.points.at(-1);
  }

  // shownSeries omits the series for which the points have no values.
  shownSeries() {
    return this.series.slice(0, this.points[0]?.values.length ?? 0).map((s, i) => ({ ...s, className: `series-${s.colour || i + 1}` }));
  }

  draw() {
    const { width, height } = this.plot.getBoundingClientRect();
    this.hint.hidden = this.points.length > 0;
    if (!width) return;
    const end = this.points.at(-1)?.t ?? 0, start = Math.min(this.points[0]?.t ?? 0, end - this.span);
    const peak = Math.max(this.leastTop, ...this.points.flatMap((p) => p.values));
    const step = roundStep(peak / 4), top = step * Math.ceil(peak / step);
    this.x = (t) => Math.round(10 * (this.left + ((t - start) / (end - start)) * (width - this.left - MARGIN.right))) / 10;
    this.y = (value) => Math.round(10 * (MARGIN.top + (1 - value / top) * (height - MARGIN.top - MARGIN.bottom))) / 10;
    const lines = this.shownSeries().map((s, i) => this.line(s, i)).reverse();
    this.drawing.replaceChildren(...(this.points.length ? [...this.valueAxis(step, top, width), ...this.timeAxis(start, end, width, height), ...lines] : []));
    this.drawCursor();
  }

  valueAxis(step, top, width) {
    return Array.from({ length: Math.round(top / step) + 1 }, (_, i) => i * step).flatMap((value) => [
      svg('line', { class: value ? 'rule' : 'rule base', x1: this.left, x2: width - MARGIN.right, y1: this.y(value), y2: this.y(value) }),
      svg('text', { class: 'tick', 'text-anchor': 'end', x: this.left - 8, y: this.y(value) + 4 }, this.tick(value)),
    ]);
  }

  timeAxis(start, end, width, height) {
    const step = TIME_STEPS.find((ms) => (end - start) / ms <= width / 80) || end - start;
    const options = { hour: '2-digit', minute: '2-digit', second: step < 60000 ? '2-digit' : undefined };
    const ticks = [];
    for (let t = Math.ceil(start / step) * step; this.x(t) < width - 26; t += step) {
      ticks.push(svg('text', { class: 'tick', 'text-anchor': 'middle', x: this.x(t), y: height - 4 }, new Date(t).toLocaleTimeString('en-GB', options)));
    }
    return ticks;
  }

  line(series, index) {
    const runs = [];
    this.points.forEach((p, i) => {
      if (i === 0 || p.t - this.points[i - 1].t > this.gap) runs.push([]);
      runs.at(-1).push(p);
    });
    const path = (run) => `M${run.map((p) => `${this.x(p.t)} ${this.y(p.values[index])}`).join('L')}`;
    const area = (run) => `${path(run)}V${this.y(0)}H${this.x(run[0].t)}Z`;
    return svg('g', { class: series.className }, svg('path', { class: 'area', d: series.area ? runs.map(area).join('') : '' }),
      svg('path', { class: 'line', 'data-series': index + 1, d: runs.map(path).join('') }));
  }

  drawCursor() {
    const point = this.current(), series = this.shownSeries();
    const isSelected = point && point.t === this.selected;
    setChildren(this.legend, ...series.map((s, i) => el('span', { className: s.className }, el('b', {}, this.format(point.values[i])), ` ${s.name}`)),
      isSelected && el('span', { className: 'when' }, `at ${timestamp(point.t)}`));
    this.plot.ariaLabel = `Chart: ${series.map((s, i) => `${this.format(point.values[i])} ${s.name}`).join(', ') || 'no values yet'}`;
    if (!this.x) return;
    const x = point && this.x(point.t);
    this.cursor.replaceChildren(isSelected ? svg('line', { class: 'hair', x1: x, x2: x, y1: MARGIN.top, y2: this.y(0) }) : '',
      ...series.map((s, i) => svg('circle', { class: `dot ${s.className}`, r: 4, cx: x, cy: this.y(point.values[i]) })).reverse());
  }
}

// roundStep returns the smallest number of the form 1, 2 or 5 times a power of ten that is at least least.
function roundStep(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  return [1, 2, 5, 10].map((factor) => factor * power).find((step) => step >= least);
}
