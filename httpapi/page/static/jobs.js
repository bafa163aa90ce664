// The running jobs of an outbox. The wording follows `bucket-relay jobs`.

import { call } from './api.js';
import { el } from './dom.js';
import { count, duration, jobCounts, number } from './format.js';
import { state } from './state.js';

const MAX_ROWS = 5;
const REFRESH_MS = 4000; // each request makes the node ask its workers

// RunningJobs holds the last lists of the nodes whose directories are shown. It calls changed after each response.
export class RunningJobs {
  constructor(changed) {
    Object.assign(this, { changed, nodes: new Map() });
  }

  // load asks the nodes of the given directories, and forgets all others. It does not wait, because a worker may hang.
  load(directories) {
    const names = new Set(directories.map((d) => d.jobs_at).filter(Boolean));
    this.nodes = new Map([...names].map((name) => [name, this.nodes.get(name) || { dueAt: 0 }]));
    for (const [name, node] of this.nodes) {
      if (performance.now() >= node.dueAt) this.ask(name, node);
    }
  }

  async ask(name, node) {
    node.dueAt = Infinity;
    try {
      Object.assign(node, { list: await call('v1/jobs', { node: name === state.view.node ? '' : name }), failure: '' });
    } catch (err) {
      Object.assign(node, { list: null, failure: err.message });
    }
    node.dueAt = performance.now() + REFRESH_MS;
    this.changed();
  }

  // of returns the element for a directory, or null if there is nothing to show.
  of(directory) {
    const { list, failure } = this.nodes.get(directory.jobs_at) || {};
    if (failure) return el('p', { className: 'jobs soft' }, `Cannot list the running jobs: ${failure}`);
    const [running, unknown] = [list?.running, list?.unknown].map((all = []) => all.filter((entry) => entry.spool === directory.name));
    const waiting = list?.waiting_in?.[directory.name] || 0;
    if (!running.length && !unknown.length && !waiting) return null;
    const more = Math.max(0, running.length - MAX_ROWS) + Math.max(0, unknown.length - MAX_ROWS);
    return el('ul', { className: 'jobs', 'aria-label': 'Running jobs' },
      el('li', { className: 'soft' }, jobCounts({ files: running.length + waiting, running: running.length, waiting })), ...running.slice(0, MAX_ROWS).map(jobRow),
      ...unknown.slice(0, MAX_ROWS).map((u) => el('li', { className: 'soft' }, `${worker(u)} has ${count(u.jobs, 'job')}, and ${u.reason}`)),
      more && el('li', { className: 'soft' }, el('span', {}, `and ${number(more)} more; `, el('code', {}, 'bucket-relay jobs'), ' lists all')));
  }
}

const worker = ({ worker: name, host }) => (host ? `${name} (host ${host})` : name);

function jobRow(job) {
  const facts = [`on ${worker(job)}`, job.attempt && `running for ${duration(job.running_s || 0).replace(' ', '\u00a0')}`, job.attempt > 1 && `attempt ${job.attempt}`];
  return el('li', {}, el('b', {}, job.name), el('span', { className: 'soft' }, facts.filter(Boolean).join(', ')),
    job.last_output && el('samp', { title: job.last_output }, job.last_output));
}
