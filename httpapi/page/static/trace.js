// The file search. It shows a file's history and current location, like `bucket-relay trace`.

import { hasSession, latestOnly, readResponse, request } from './api.js';
import { el, message, notify, when } from './dom.js';
import { count, duration, localize, number, secondsSince, shortName, size, timestamp } from './format.js';
import { siteCells, siteHeading } from './sites.js';
import { state } from './state.js';

// The number of nodes whose errors are shown. A file may go to thousands of sites.
const MAX_FAILED_NODES = 10;
const MAX_STEPS = 40; // shown before the user asks for the rest
const MAX_NAMED = 5; // collectors in each list of the summary, and results in a step

const box = document.querySelector('#trace');

const stepTexts = {
  fetched: (s) => `was fetched into outbox ${s.spool} from ${s.from}`,
  taken: (s) => (s.copied ? `was copied from ${s.spool}` : `was picked up from outbox ${s.spool}`),
  delivered: (s) => (s.winner ? `was left out by ${recipient(s)}${onPeer(s)}${superseded(s)}` : s.repeated ? `was confirmed by ${recipient(s)}${onPeer(s)}, which had already published it` : `was delivered to ${recipient(s)}${onPeer(s)}${saved(s)}${superseded(s)}`),
  received: (s) => (s.superseded ? `reached ${recipient(s)}${superseded(s)}` : `was published in the inbox of ${recipient(s)}`),
  moved: (s) => `was moved from ${shortName(s.collector_name) || `queue ${s.queue}`} to ${shortName(s.to_name) || s.to}`,
  withdrawn: (s) => `was withdrawn from the inbox of ${recipient(s)}`,
  'set-aside': () => 'became a dead letter',
  retried: () => 'was requeued',
  removed: (s) => (s.queue ? `was removed from the queue for ${recipient(s)}` : 'was removed'),
  vanished: (s) => `disappeared from the queue for ${recipient(s)} for an unknown reason`,
  waiting: (s) => (s.retained ? `is retained in outbox ${s.spool}, and will be sent again to check that ${recipient(s)} still has it` : `is queued in outbox ${s.spool} for ${recipient(s)}`),
  retained: (s) => {
    if (s.outcome === 'pending') return `is delivered, not yet processed at ${recipient(s)}; outbox ${s.spool} retains it`;
    if (s.outcome === 'failed') return `is retained in outbox ${s.spool}, and is a dead letter at ${recipient(s)}`;
    return `was ${s.outcome} at ${recipient(s)}; outbox ${s.spool} retains it until the earlier files are processed`;
  },
  processed: (s) => `was processed at ${recipient(s)}`,
  failed: (s) => `failed at ${recipient(s)}`,
  discarded: (s) => `was discarded at ${recipient(s)}${s.superseded ? ' for a newer version or a resend' : ''}`,
  'not-taken': (s) => (s.copied ? `is in ${s.spool} and is not queued` : `is in outbox ${s.spool} and has not been picked up`),
  unread: (s) => `is in the inbox of ${recipient(s)} and has not been consumed yet`,
  tried: (s) => `was taken from the inbox of ${recipient(s)} by bucket-relay each`,
  results: (s) => describeResults(s.results),
  dropped: (s) => `was dropped from the inbox of ${recipient(s)}: its command succeeded without output`,
};

function recipient(s) {
  const [cluster, collector] = (s.queue || `@${s.spool || ''}`).split('@');
  return shortName(s.collector_name) || collector || `any inbox of ${cluster}`;
}

function describeResults({ directory, files, names }) {
  const listed = names.slice(0, MAX_NAMED);
  const more = files > listed.length ? ` and ${number(files - listed.length)} more` : '';
  return `has ${count(files, 'result')} in ${directory}: ${listed.join(', ')}${more}`;
}

const onPeer = (s) => (s.peer && !s.collector_name ? ` on ${s.peer}` : '');

const saved = (s) => (s.saved_bytes ? ` (a patch saved ${size(s.saved_bytes)})` : '');

const superseded = (s) => (s.superseded ? `, which kept ${s.winner ? `the version of ${s.winner}` : 'a newer version'}` : '');

const search = latestOnly();

async function find(name) {
  const title = document.querySelector('#trace-title'), answer = document.querySelector('#trace-summary');
  const steps = document.querySelector('#steps'), sites = document.querySelector('#trace-sites'), notes = document.querySelector('#trace-nodes');
  box.hidden = false;
  title.textContent = `Searching for ${name} …`;
  answer.textContent = '';
  steps.replaceChildren();
  sites.replaceChildren();
  notes.replaceChildren();
  let found;
  try {
    found = await search('v1/trace', { name, local: state.view?.site || undefined });
  } catch (err) {
    title.textContent = `Cannot search for ${name}: ${err.message}`;
    return;
  }
  if (!found) return;
  title.textContent = found.steps.length ? name : `No node has a record of ${name}`;
  if (found.summary) answer.textContent = summaryText(found.summary);
  if (!found.steps.length && !/[/*?[{]/.test(name)) answer.textContent = `To include subdirectories, search for *${name}`;
  steps.replaceChildren(...versionLines(found.steps, name));
  if (found.sites) sites.replaceChildren(siteHeading(), ...found.sites.map(siteLine));
  notes.replaceChildren(...traceNotes(found).map((text) => el('li', {}, text)));
  box.focus();
}

// versionsOf groups steps by the file that they belong to, newest file first. All ids of one file have the same outbox
// and, except for the lowest bit, the same number. A step without an id belongs to a neighbour of the same name.
function versionsOf(steps) {
  const keyOf = ({ id }) => id.replace(/\.[0-9a-f]{16}\.([0-9a-f]+)$/, (_, seq) => `.${BigInt(`0x${seq}`) >> 1n}`);
  const versions = new Map();
  steps.forEach((s, i) => {
    const isSame = (other) => other.id && (other.name === s.name || other.published_as === s.name);
    let owner = s;
    if (!s.id && s.step !== 'not-taken') owner = s.step === 'fetched' ? steps.slice(i).find(isSame) : steps.slice(0, i).findLast(isSame);
    const key = owner?.id ? keyOf(owner) : s.name;
    if (!versions.has(key)) versions.set(key, []);
    versions.get(key).push(s);
  });
  return [...versions.values()].reverse();
}

// versionLines draws the steps of the newest versions, and a button for the rest.
function versionLines(steps, name) {
  const lines = versionsOf(steps).flatMap((version, i) => version.map((s, j) => {
    const line = stepLine(s, name);
    line.classList.toggle('version', i > 0 && j === 0);
    return line;
  }));
  if (lines.length <= MAX_STEPS) return lines;
  const rest = lines.splice(MAX_STEPS);
  const more = el('li', {}, el('span', {}, el('button', { type: 'button', onclick: () => more.replaceWith(...rest) }, `Show ${count(rest.length, 'more step')}`)));
  return [...lines, more];
}

// summaryText says which collectors lack a file or have not processed it, like the first line of `bucket-relay trace`.
function summaryText({ delivered, missing = [], processed, unprocessed = [], partial }) {
  const noteOf = (r) => r.reason || (r.silent_since && `silent for ${duration(secondsSince(r.silent_since))}`);
  const nameOf = (r) => `${r.name || r.queue}${noteOf(r) ? ` (${noteOf(r)})` : ''}`;
  const parts = Object.entries({
    waiting: 'waiting for', 'set-aside': 'a dead letter for', removed: 'dropped for', vanished: 'lost for', failed: 'failed at', discarded: 'discarded at', retained: 'not yet processed at',
  }).map(([step, words]) => {
    const all = [...missing, ...unprocessed].filter((r) => r.step === step), names = all.slice(0, MAX_NAMED).map(nameOf);
    if (all.length > MAX_NAMED) names.push(`${number(all.length - MAX_NAMED)} more`);
    return all.length && `${words} ${new Intl.ListFormat('en-GB').format(names)}`;
  });
  return [`Delivered to ${number(delivered)} of ${number(delivered + missing.length)}`, processed && `processed at ${number(processed)}`, ...parts,
    partial && "the sender's records are incomplete, so there may be more inboxes"].filter(Boolean).join('; ');
}

// siteLine draws a site of a trace like a row in the list of sites.
function siteLine(s) {
  const silence = s.worker_of && s.status === 'ok' ? 'vanished' : 'silent';
  const status = s.silent && s.status !== 'stuck' ? silence : s.status;
  return el('div', { className: 'cells' }, ...siteCells({ ...s, status, sends: s.rights?.send || s.sends?.map((q) => q.cluster), collects: s.rights?.collect, files: s.backlog, oldest_s: s.oldest ? secondsSince(s.oldest) : 0 }));
}

// traceNotes describes what a trace omits.
function traceNotes(found) {
  const omitted = new Set(found.nodes.filter((n) => n.error).slice(MAX_FAILED_NODES));
  return [
    found.more_sites && `The trace involves ${count(found.more_sites, 'more site')}.`,
    ...found.nodes.filter((n) => !omitted.has(n)).map((n) => nodeNote(n, found.steps.length)),
    omitted.size && `The results from ${count(omitted.size, 'more node')} are missing or incomplete.`,
  ].filter(Boolean);
}

// stepLine draws one step. It includes the file's name if that differs from the searched name.
function stepLine(s, name) {
  const text = (stepTexts[s.step] || (() => s.step))(s);
  return el('li', { className: s.now ? 'now' : '' },
    el('span', { className: 'soft' }, s.at && `${timestamp(s.at)} · `, s.at && when(s.at)), el('span', { className: 'soft' }, s.node),
    el('span', {}, s.name !== name && el('b', {}, `${s.name} `), `${text}${s.published_as ? ` as ${s.published_as}` : ''}${s.reason ? `: ${localize(s.reason)}` : ''}`,
      message('remedy', s.remedy)));
}

// nodeNote describes the gaps in a node's results. If no steps were found, it says when the node's history begins.
function nodeNote(n, hasSteps) {
  if (n.error) return `The results from ${n.name} are missing or incomplete: ${n.error}`;
  const missed = `${n.gap ? `${n.name} ${n.gap}. ` : ''}${n.missed ? `${n.name} could not record ${count(n.missed, 'event')}. ` : ''}${n.more ? `${n.name} has older events that are not shown.` : ''}`;
  if (hasSteps) return missed;
  return n.since ? `The history of ${n.name} begins at ${timestamp(n.since)}. ${missed}` : `The history of ${n.name} is empty.`;
}

document.querySelector('#search').addEventListener('submit', (event) => {
  event.preventDefault();
  find(document.querySelector('#name').value);
});
document.querySelector('#trace-close').addEventListener('click', () => {
  box.hidden = true;
  document.querySelector('#name').focus();
});

// downloadInSession fetches the target of a clicked link itself, because a link cannot send the session's header.
async function downloadInSession(event) {
  if (!hasSession()) return;
  event.preventDefault();
  const { href, download } = event.currentTarget;
  try {
    const response = await request(href);
    if (!response.ok) await readResponse(response);
    const url = URL.createObjectURL(await response.blob());
    el('a', { href: url, download }).click();
    URL.revokeObjectURL(url);
  } catch (err) {
    notify(`Cannot download the deliveries: ${err.message}`, true);
  }
}

// recentList lists the latest events of all files. It queries all nodes, so it refreshes only on request.
export function recentList() {
  const list = el('ol', { className: 'steps', id: 'last-steps' });
  const download = el('a', { download: 'deliveries.csv', onclick: downloadInSession }, 'Download the deliveries of the last 24 hours (CSV)');
  const get = latestOnly();
  async function refresh() {
    for (const e of [download, limit]) e.hidden = state.view.site; // a site would ask a member for the history
    download.href = `v1/history?format=csv&since=${new Date(Date.now() - 86400e3).toISOString()}`;
    list.replaceChildren(el('li', {}, 'Loading …'));
    try {
      const found = await get('v1/trace', { latest: true, local: state.view.site || undefined });
      if (!found) return;
      const { steps } = found;
      list.replaceChildren(...(steps.length ? steps.reverse().map((s) => stepLine(s)) : [el('li', {}, 'No node has recorded any files.')]));
    } catch (err) {
      list.replaceChildren(el('li', {}, `Cannot load the recent files: ${err.message}`));
    }
  }
  const limit = el('p', { className: 'soft' }, 'If more than 10 sites collect, the download lacks the files that went from site to site. "bucket-relay history --all-sites" lists them.');
  return {
    element: el('div', {}, el('p', { className: 'buttons' }, el('button', { type: 'button', onclick: refresh }, 'Refresh'), download), limit, list),
    load: () => list.firstChild || refresh(),
    reset() {},
  };
}
