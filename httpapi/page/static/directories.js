// The progress of outboxes and copied directories. The wording follows `bucket-relay status`.

import { badge, el, setChildren, syncList, when } from './dom.js';
import { backlog, count, duration, files, join, number, size, speed } from './format.js';
import { RunningJobs } from './jobs.js';
import { PagedList } from './list.js';
import { state } from './state.js';

const YEAR_S = 365 * 86400;

// The singular and the plural for the kinds of left-out entries whose names do not serve as both.
const LEFT_OUT = new Map(Object.entries({
  link: ['link', 'links'], special: ['special file', 'special files'], 'empty-directory': ['empty directory', 'empty directories'],
  temporary: ['temporary name', 'temporary names'], system: ['system entry', 'system entries'], 'done-file': ['.done file', '.done files'],
  pattern: ['by a pattern'], rules: ['by the rules'], skipped: ['skipped at set-up'], 'needs-tree': ['for an inbox without tree'],
  reserved: ['reserved name', 'reserved names'], own: ["of the node's own"], conflict: ['in conflict with another version', 'in conflict with other versions'],
  result: ['result of its pool', 'results of its pool'],
}));

// directoryList hides its card while the network has no outbox.
export function directoryList(card) {
  let shown = [];
  const draw = (e, d) => drawDirectory(e, d, jobs.of(d));
  const jobs = new RunningJobs(() => syncList(list.rows, shown, list.id, list.make, draw));
  const list = new PagedList({
    query: () => ({ list: 'directories', filter: state.filter }), id: (d) => d.id, make: () => el('div', { className: 'directory' }), update: draw,
    order: ', unfinished first',
    received({ total, rows }) {
      card.hidden = !total && !state.filter;
      shown = rows;
      jobs.load(rows);
    },
  });
  card.append(list.element);
  return list;
}

function drawDirectory(e, d, jobs) {
  const title = el('p', { className: 'description' }, el('b', {}, d.path || d.name), !state.view.site && el('span', { className: 'soft' }, `on ${d.node}`),
    d.workers && el('a', { href: '#sites' }, count(d.workers, 'worker')), d.path && handling(d.copied), d.status !== 'ok' && badge(d.status));
  const age = d.reported && el('p', { className: 'soft age' }, 'reported ', when(d.reported), ...(Date.parse(d.last_contact) > Date.parse(d.reported) ? [', last contact ', when(d.last_contact)] : []));
  setChildren(e, el('div', {}, title, age), progress(d) || el('p', { className: 'soft' }, join(backlog(d.files) || 'no files queued', 'progress is not reported')), jobs);
}

function handling(isCopied) {
  const title = isCopied ? 'Delivered files stay in the directory.' : 'Files leave the directory. The count of delivered files begins when the node opens it.';
  return el('span', { className: 'badge unknown', title }, isCopied ? 'copied' : 'emptied');
}

// progress returns the bar and the figures of an outbox, or null if it has no account.
export function progress({ account: a, left_out: leftOut, status }) {
  if (!a) return null;
  const all = a.delivered + a.to_go + a.failed, sent = a.delivered_bytes + (a.sent_bytes || 0), total = a.delivered_bytes + a.to_go_bytes;
  const isComplete = a.delivered === all && !a.counting;
  const share = a.to_go_bytes ? (sent / total) * (1 - a.failed / all) : a.delivered / Math.max(1, all); // the size of failed files is unknown
  const percent = isComplete ? 100 : Math.min(99, Math.floor(100 * share));
  const isMoving = a.bytes_per_s > 0 && status !== 'down';
  const entries = a.directories ? count(all, 'entry', 'entries') : files(all);
  const delivered = isComplete && !all ? 'no files to send' : `${number(a.delivered)} of ${a.counting ? 'at least ' : ''}${entries} delivered`;
  const kinds = a.directories && `${files(all - a.directories)}, ${count(a.directories, 'empty directory', 'empty directories')}`;
  const figures = [delivered, kinds, a.failed && `${number(a.failed)} failed`, a.to_go ? `${size(sent)} of ${size(total)}` : total && size(total),
    isMoving && speed(a.bytes_per_s), isMoving && a.left_s < YEAR_S && `about ${duration(a.left_s)} left`];
  const colour = a.failed ? 'stuck' : status === 'ok' && !isComplete ? 'running' : status;
  const bar = a.jobs ? jobsBar(a, status) : { className: colour, value: all ? percent : 0 };
  return el('div', { className: 'progress' }, el('progress', { ...bar, max: 100, 'aria-label': 'Progress' }),
    a.jobs && figureLine(jobFigures(a.jobs, status)), figureLine(figures), a.left_out && leftOutLine(a.left_out, leftOut));
}

const figureLine = (figures) => el('p', {}, join(...figures.map((text) => text && text.replaceAll(' ', '\u00a0'))));
const countJobs = (jobs) => jobs.done + jobs.to_go + jobs.failed;

// jobsBar returns the attributes of a bar that is full only when every file is processed.
function jobsBar({ jobs, counting }, status) {
  const isComplete = jobs.done === countJobs(jobs) && !counting;
  const colour = status === 'ok' && !isComplete ? 'running' : status;
  return { className: jobs.failed ? 'stuck' : colour, value: isComplete ? 100 : Math.min(99, Math.floor((100 * jobs.done) / countJobs(jobs))) };
}

function jobFigures(jobs, status) {
  const isMoving = jobs.per_s > 0 && status !== 'down';
  return [`${number(jobs.done)} of ${count(countJobs(jobs), 'job')} done`, jobs.failed && `${number(jobs.failed)} failed`,
    isMoving && jobRate(jobs.per_s), isMoving && jobs.left_s < YEAR_S && `about ${duration(jobs.left_s)} left`];
}

// jobRate uses the shortest unit of time in which a job ends.
function jobRate(perS) {
  if (perS >= 1) return `${perS.toFixed(1)}/s`;
  return perS * 60 >= 1 ? `${(perS * 60).toFixed(1)}/min` : `${(perS * 3600).toFixed(1)}/h`;
}

function leftOutLine(total, reasons = []) {
  const parts = reasons.map(({ kind, entries, sample }) => {
    const [one, many = one] = LEFT_OUT.get(kind) || [kind];
    return `${count(entries, one, many)}${sample ? ` (${sample})` : ''}`;
  });
  return el('p', { className: 'soft', title: reasons.map((r) => `${r.sample || 'An entry'} ${r.reason}`).join('\n') }, `${number(total)} left out: ${parts.join(', ')}`);
}
