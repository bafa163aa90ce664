// The list of sites. It shows their last reports, and queries a site only on request, because its link may be metered.

import { removeSite } from './actions.js';
import { call } from './api.js';
import { DeadLetters } from './dead.js';
import { el, message, setButtons, setChildren, setText, syncList, when } from './dom.js';
import { backlog, count, join, number, timestamp } from './format.js';
import { PagedList, cells, expandable, heading } from './list.js';
import { spoolList } from './rows.js';
import { state } from './state.js';

const STATUSES = ['stuck', 'silent', 'waiting', 'ok'];

export const siteHeading = () => heading('Site', 'Last contact', 'Version', 'Backlog', 'Token expiry');

// siteCells returns the cells of a row of page/sites.json.
export const siteCells = (s) => cells(s, s.last_contact ? [el('i', {}, 'seen '), when(s.last_contact)] : 'never seen', s.version,
  join(backlog(s.files, s.oldest_s), s.dead && count(s.dead, 'dead letter')),
  s.token_expires ? el('span', { className: s.token_soon ? 'warn' : '' }, el('i', {}, 'token expiry '), when(s.token_expires)) : '');

export function siteList() {
  let group = '';
  const choose = (name) => {
    group = name;
    list.reset();
    list.load();
  };
  const by = el('select', { id: 'group-by', onchange: () => choose('') }, ...['name', 'status', 'version'].map((value) => el('option', { value }, value)));
  const groups = el('div', { className: 'groups' });
  const list = new PagedList({
    path: 'page/sites.json',
    query: () => ({ filter: state.filter, by: by.value, group }),
    id: (s) => s.id,
    make: () => expandable(siteBody),
    update: (e, s) => e.show(s, ...siteCells(s)),
    heading: siteHeading(),
    empty: 'No sites.',
    received(response) {
      if (group && !response.total) choose(''); // the group no longer exists
      syncList(groups, response.groups, (g) => g.name, (g) => el('button', { type: 'button', className: 'group', onclick: () => choose(group === g.name ? '' : g.name) }),
        (e, g) => drawGroup(e, g, g.name === group));
    },
  });
  return {
    element: el('div', {}, el('p', { className: 'group-by' }, el('label', { htmlFor: 'group-by' }, 'Group by'), by), groups, list.element),
    load: () => list.load(),
    reset() {
      group = '';
      list.reset();
    },
  };
}

function drawGroup(e, g, selected) {
  const present = STATUSES.filter((status) => g.statuses[status]);
  const bar = el('span', { className: 'bar' }, ...present.map((status) => {
    const part = el('span', { className: status });
    part.style.flexGrow = g.statuses[status];
    return part;
  }));
  e.ariaPressed = String(selected);
  setChildren(e, el('span', {}, el('b', {}, g.name), el('span', { className: 'soft' }, count(g.sites, 'site'))), bar,
    el('small', {}, join(...present.map((status) => `${number(g.statuses[status])} ${status}`))));
}

function siteBody(row) {
  let queriedAt = null;
  const notes = el('div', { className: 'notes' }), buttons = el('p', { className: 'buttons' }), status = el('p', { className: 'soft', role: 'status' });
  const dead = el('div');
  const spools = spoolList(() => row.item.id, () => state.view.operate && Boolean(queriedAt));

  async function query() {
    const site = row.item;
    setText(status, `Querying ${site.name} …`);
    try {
      const list = await call('page/site.json', { of: site.name });
      queriedAt = new Date();
      spools.show(list);
      dead.replaceChildren(...list.rows.filter((s) => s.dead).map((s) => new DeadLetters().show({ node: site.id, name: site.name, spool: s.name, files: s.dead })));
      setText(status, `As the site responded at ${timestamp(queriedAt)}.`);
    } catch (err) {
      setText(status, `Cannot query the site: ${err.message}`);
    }
  }

  return {
    element: el('div', {}, notes, buttons, status, spools.element, dead),
    load() {
      const site = row.item;
      setChildren(notes, site.status === 'silent' && message('reason', site.reason), message('remedy', site.remedy), message('reason', join(
        site.last_contact && `Last contact at ${timestamp(site.last_contact)}${site.address ? ` from ${site.address}` : ''}${site.server ? ` to ${site.server}` : ''}`, `node id ${site.id}`)));
      setButtons(buttons, [['Query the site', query], state.view.operate && site.silent && ['Remove …', () => removeSite(site), 'danger']]);
      if (!queriedAt) spools.load();
    },
  };
}
