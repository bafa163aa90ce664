// The list of problems at the top of the page. Each problem has a reason, a remedy and its actions.

import { queueButtons, removeSite, resume } from './actions.js';
import { $, badge, el, message, setButtons, setChildren, setText, syncList, when } from './dom.js';
import { backlog, count, deliveries, number, senders, timestamp } from './format.js';
import { PagedList } from './list.js';
import { show, state } from './state.js';

const FOLDED = 4; // number of problems that are visible until the user asks for all

let unfolded = false;

export function drawProblems({ problems, summary }) {
  const urgent = problems.rows.filter((p) => p.status === 'stuck' || p.status === 'down').length;
  const others = problems.rows.filter((p) => p.status !== 'advice').length - urgent;
  $('problems').className = `card ${urgent ? 'stuck' : others ? 'waiting' : 'ok'}`;
  setText($('verdict'), urgent ? `${count(urgent, 'problem needs', 'problems need')} attention` : others ? 'Nothing is stuck' : 'Everything is working');
  const fine = summary.files ? 'Queued files are on their way.' : summary.retained ? 'All files are delivered, and some are not processed yet.' : 'No files are waiting.';
  setText($('verdict-detail'), others ? `${count(others, urgent ? 'more warning' : 'warning')}` : urgent ? '' : fine);

  const visible = unfolded || problems.total <= FOLDED + 1 ? problems.rows : problems.rows.slice(0, FOLDED);
  syncList($('problem-list'), visible, (p) => p.id, makeProblem, updateProblem);
  const toggle = () => {
    unfolded = !unfolded;
    drawProblems(state.view);
  };
  setButtons($('problem-more'), [problems.total > FOLDED + 1 && [unfolded ? 'Show fewer' : `Show ${number(problems.rows.length - FOLDED)} more`, toggle, 'link']]);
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
  return [
    p.queue && senders(p.queue),
    p.deliveries ? deliveries(p.deliveries) : backlog(p.files, p.oldest_s),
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
