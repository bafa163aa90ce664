// The list of problems at the top of the page. Each problem has a reason, a remedy and its actions.

import { queueButtons, removeSite, resume } from './actions.js';
import { $, badge, el, message, setButtons, setChildren, setText, syncList, when } from './dom.js';
import { backlog, count, delay, deliveries, join, number, senders, timestamp, unfinished } from './format.js';
import { PagedList } from './list.js';
import { show, state } from './state.js';

const FOLDED = 4; // number of problems that are visible until the user asks for all
const NO_FAULTS = ['idle', 'vanished']; // the statuses of entries about workers that come and go

let unfolded = false;

// countFaults returns the number of problems in the page's title.
export const countFaults = ({ rows, total }) => total - rows.filter((p) => NO_FAULTS.includes(p.status)).length;

export function drawProblems({ problems, summary }) {
  const urgent = problems.rows.filter((p) => p.status === 'stuck' || p.status === 'down').length;
  const others = problems.rows.filter((p) => p.status !== 'advice' && !NO_FAULTS.includes(p.status)).length - urgent;
  const [status, verdict, detail] = verdictOf(urgent, others, summary);
  $('problems').className = `card ${status}`;
  setText($('verdict'), verdict);
  setText($('verdict-detail'), detail);

  const visible = unfolded || problems.total <= FOLDED + 1 ? problems.rows : problems.rows.slice(0, FOLDED);
  syncList($('problem-list'), visible, (p) => p.id, makeProblem, updateProblem);
  const toggle = () => {
    unfolded = !unfolded;
    drawProblems(state.view);
  };
  setButtons($('problem-more'), [problems.total > FOLDED + 1 && [unfolded ? 'Show fewer' : `Show ${number(problems.rows.length - FOLDED)} more`, toggle, 'link']]);
}

// verdictOf returns the status, the title and the detail of the banner.
function verdictOf(urgent, others, { slowest, files, work, retained }) {
  const warnings = others && count(others, urgent ? 'more warning' : 'warning');
  const stage = slowest && `Stage ${slowest.name} ${slowest.work.delayed < slowest.work.workers ? 'has' : 'is'} ${delay(slowest.work)}`;
  if (urgent) return ['stuck', `${count(urgent, 'problem needs', 'problems need')} attention`, join(stage, warnings)];
  if (stage) return ['waiting', stage, join(unfinished(slowest.work), warnings)];
  if (others) return ['waiting', 'Nothing is stuck', warnings];
  const fine = (detail) => ['ok', 'Everything is working', detail];
  if (files) return fine('Queued files are on their way.');
  if (work?.files) return fine(`Workers have ${count(work.files, 'job')} waiting or running.`);
  if (work?.partial && !retained) return fine('No worker reports a backlog.');
  return fine(retained ? 'All files are delivered, and some jobs are not done yet.' : 'No files are waiting.');
}

function makeProblem() {
  return el('div', { className: 'problem' }, el('div', { className: 'mark' }), el('div', { className: 'text' }), el('p', { className: 'buttons' }));
}

function updateProblem(e, p) {
  const [mark, text, buttons] = e.children;
  setChildren(mark, badge(p.status, p.pause ? 'paused' : p.status));
  setChildren(text, el('p', {}, el('b', {}, p.title), ...facts(p).map((fact) => el('span', { className: 'soft' }, ...[fact].flat()))),
    message('reason', p.reason), message('remedy', p.remedy));
  setButtons(buttons, p.members ? [[e.members ? 'Hide the list' : `List all ${number(p.members)}`, () => toggleMembers(e, p)]] : actions(p));
  e.members?.load();
}

function facts(p) {
  const { pause, site } = p;
  const waiting = p.at_worker ? unfinished({ oldest_s: 0, ...p }) : backlog(p.files, p.oldest_s);
  return [
    p.queue && senders(p.queue),
    p.deliveries ? deliveries(p.deliveries) : waiting,
    site?.silent && site.last_contact ? ['last contact ', when(site.last_contact)] : p.since && ['began ', when(p.since)],
    site?.token_soon && ['token expiry ', when(site.token_expires)],
    pause && `${pause.until ? `until ${timestamp(pause.until)}` : 'until resumed'}${pause.by ? `, by ${pause.by}` : ''}`,
  ].filter(Boolean);
}

function actions(p) {
  const { operate } = state.view;
  return [
    ...(p.queue ? queueButtons(p.queue, { brief: true }) : []),
    p.pause && operate && ['Resume', () => resume(p.pause), 'main'],
    p.dead && ['Review', () => show('dead', p.dead.spool), 'main'],
    (p.site?.silent || p.site?.revoked) && operate && ['Remove …', () => removeSite(p.site)],
    p.site && ['Details', () => show('sites', p.site.name)],
    p.cluster && ['Details', () => show('clusters', p.cluster)],
    p.node && ['Details', () => show('nodes', p.node)],
  ];
}

// toggleMembers shows or hides the problems of a group.
function toggleMembers(e, group) {
  if (e.members) {
    e.members.element.remove();
    e.members = null;
  } else {
    e.members = new PagedList({ query: () => ({ list: 'problems', of: group.id }), id: (p) => p.id, make: makeProblem, update: updateProblem });
    e.members.element.className = 'members';
    e.append(e.members.element);
  }
  updateProblem(e, group);
}
