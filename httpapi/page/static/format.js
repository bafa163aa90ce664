// Formatting of numbers, sizes, rates and times.

export const number = (n) => n.toLocaleString('en-GB');
export const count = (n, one, many = `${one}s`) => `${number(n)} ${n === 1 ? one : many}`;
export const files = (n) => count(n, 'file');

// join joins the parts that are not empty.
export const join = (...parts) => parts.filter(Boolean).join(' · ');

// shortName is httpapi.ShortName: 'shop-1 on shop-1' becomes 'shop-1'.
export const shortName = (name) => name?.replace(/^(\S+) on (?=\1( \(|$))/, '');

// duration formats seconds in the largest unit that gives a value of at least 2.
export function duration(seconds) {
  for (const [size, unit] of [[86400, 'd'], [3600, 'h'], [60, 'min']]) {
    if (seconds >= 2 * size) return `${Math.floor(seconds / size)} ${unit}`;
  }
  return `${Math.floor(seconds)} s`;
}

// size formats a number of bytes in decimal units.
export function size(bytes) {
  const units = ['B', 'KB', 'MB', 'GB', 'TB', 'PB'];
  let i = 0;
  for (; bytes >= 999.5 && i < units.length - 1; i++) bytes /= 1000;
  return `${bytes < 10 && i ? bytes.toFixed(1) : Math.round(bytes)} ${units[i]}`;
}

export const speed = (bytesPerSecond) => `${size(bytesPerSecond)}/s`;

// rate formats files per second as files per minute, the unit of the chart.
export const rate = (perSecond) => `${number(Math.round(60 * perSecond))}/min`;

// backlog describes queued files, or returns '' if there are none.
export const backlog = (n, oldest) => (n ? `${files(n)} queued${oldest >= 1 ? `, oldest ${duration(oldest)}` : ''}` : '');

// jobCounts describes the jobs of workers. A site's report does not say which of its jobs are running.
export function jobCounts({ files: all, running, waiting }) {
  return running + waiting === all ? `${number(running)} running, ${number(waiting)} waiting` : `${number(all)} waiting or running`;
}

// unfinished describes the jobs of workers with their age, or returns '' if there are none.
export const unfinished = (work) => (work?.files ? `${jobCounts(work)}, oldest\u00a0${duration(work.oldest_s).replace(' ', '\u00a0')}` : '');

// delay says why files wait for workers, or returns '' if the workers keep up.
export function delay(work) {
  if (!work?.delay) return '';
  if (work.delayed < work.workers) return `${number(work.delayed)} of ${number(work.workers)} workers ${work.delay}`;
  return work.delay === 'behind' ? 'falling behind' : work.delay;
}

// workerCounts describes the workers of a folded row, as in '100 workers: 97 ok, 3 vanished'.
export function workerCounts(counts) {
  const states = ['ok', 'draining', 'vanished'].filter((state) => counts[state]);
  const total = count(states.reduce((sum, state) => sum + counts[state], 0), 'worker');
  return states.join() === 'ok' ? total : `${total}: ${states.map((state) => `${number(counts[state])} ${state}`).join(', ')}`;
}

// retainedCounts describes the files that an outbox keeps until they are processed.
export function retainedCounts({ files: all, failed = 0, oldest_s: oldest }) {
  return [`${number(all - failed)} waiting or running`, failed && `${number(failed)}\u00a0failed`, oldest >= 1 && `oldest ${duration(oldest)}`].filter(Boolean).join(', ');
}

// retained is retainedCounts with their sum, or '' if there are no such files.
export const retained = (r) => (r?.files ? `${number(r.files)} retained: ${retainedCounts(r)}` : '');

// deliveries describes the sum of several queues, in which a file counts once for each collector.
export const deliveries = (n) => `${count(n, 'delivery', 'deliveries')} due`;

// senders names the outboxes that have files in a queue.
export function senders({ in: queues }) {
  if (queues.length > 2) return `from ${count(queues.length, 'outbox', 'outboxes')}`;
  return queues.length ? `from ${queues.map((q) => `${q.spool} on ${q.node_name}`).join(' and ')}` : '';
}

// timestamp formats a time in the local time zone. It includes the date unless that is today.
export function timestamp(time) {
  const t = new Date(time);
  const clock = t.toLocaleTimeString('en-GB');
  return t.toDateString() === new Date().toDateString() ? clock : `${t.toLocaleDateString('en-CA')} ${clock}`;
}

// localize replaces the UTC times in a node's message with local times. Quoted commands remain as they are.
export function localize(text) {
  return text.replace(/`[^`]*`|\b(?:[A-Z][a-z]{2} )?(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d(?::\d\d)?)(?: UTC|Z)/g, (all, day, clock) => {
    const time = Date.parse(`${day}T${clock}Z`);
    return Number.isNaN(time) ? all : timestamp(time);
  });
}

let nodeAhead = 0; // ms by which the node's clock is ahead of the browser's

// setNodeTime makes relative times use the node's clock, because the browser's clock may be wrong.
export function setNodeTime(time) {
  nodeAhead = Date.parse(time) - Date.now();
}

// secondsSince returns the seconds that have passed since a time. The result is negative for a future time.
export const secondsSince = (time) => (Date.now() + nodeAhead - Date.parse(time)) / 1000;

// relative formats a time as "3 min ago" or "in 5 d".
export function relative(time) {
  const seconds = secondsSince(time);
  if (Math.abs(seconds) < 5) return 'just now';
  return seconds > 0 ? `${duration(seconds)} ago` : `in ${duration(-seconds)}`;
}
