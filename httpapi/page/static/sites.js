// The view of the sites. It shows their last reports, and queries a site only on request, because its link may be metered.

import { removeSite } from './actions.js';
import { latestOnly } from './api.js';
import { DeadLetters } from './dead.js';
import { badge, el, message, setButtons, setChildren, setText, syncList, when } from './dom.js';
import { backlog, count, join, number, relative, retained, timestamp, unfinished, workerCounts } from './format.js';
import { PagedList, cells, expandable, heading } from './list.js';
import { spoolList } from './rows.js';
import { changeSite, inboxNames, inviteSite, outboxNames, replaceDevice, revokeSite, revokeWorkers } from './site_actions.js';
import { state } from './state.js';

const STATUSES = ['stuck', 'silent', 'late', 'waiting', 'ok', 'vanished'];
const FEW_SITES = 10; // a list of this length needs no groups

// The columns, with the parameter sort of page/sites.json.
const COLUMNS = [['Status', 'status'], ['Site', 'name'], ['Clusters'], ['Last contact', 'contact'], ['Version', 'version'], ['Backlog', 'backlog'], ['Token expiry', 'token']];

export const siteHeading = () => heading(...COLUMNS.slice(1).map(([title]) => title));

// siteCells returns the cells of a row of page/sites.json.
export function siteCells(s) {
  const clusters = (verb, names, last) => names?.length && el('span', { className: 'line' }, el('span', { className: 'soft' }, `${verb} `), names.join(', '),
    last && el('span', { className: 'soft' }, ' · last ', when(last)));
  const figures = join(backlog(s.files, s.oldest_s), unfinished(s.work), retained(s.retained), s.dead && count(s.dead, 'dead letter'));
  const all = cells(s, [s.workers && el('span', { className: 'line' }, workerCounts(s.workers)), clusters('sends', outboxNames({ send: s.sends || [], send_options: s.rights?.send_options }), s.last_sent),
    clusters('collects', inboxNames({ collect: s.collects || [], options: s.rights?.options }), s.last_received),
    s.late && el('span', { className: 'line warn' }, `expected file missing: ${s.late.join(', ')}`),
    s.rights_note && el('span', { className: 'line warn', title: s.rights_note }, `rights: ${s.rights_state}`)],
    s.last_contact ? [el('i', {}, 'seen '), when(s.last_contact)] : 'never seen', s.version,
    [figures, figures && s.reported && el('span', { className: 'line soft' }, 'reported ', when(s.reported))],
    tokenCell(s));
  if (s.late && ['ok', 'waiting'].includes(s.status)) all[0].replaceChildren(badge('late'));
  if (s.revoked) all[0].replaceChildren(badge('stuck', 'revoked'));
  return all;
}

function tokenCell(s) {
  if (!s.token_expires || s.revoked) return '';
  if (s.rights?.renews && !s.token_soon) return el('span', {}, el('i', {}, 'token '), 'renews');
  return el('span', { className: s.token_soon ? 'warn' : '' }, el('i', {}, 'token expiry '), when(s.token_expires));
}

// siteView fills parent with the view. Its method search(text) fills in the search field and loads the list.
export function siteView(parent) {
  let group = '', reverse = false;
  const reload = () => {
    list.reset();
    return list.load();
  };
  const choose = (name) => {
    group = name;
    return reload();
  };
  const sortBy = (key, reversed) => {
    [sort.value, reverse] = [key, reversed];
    for (const button of titles.querySelectorAll('button')) button.dataset.order = button.value !== key ? '' : reverse ? 'reverse' : 'forward';
  };
  const onSort = (key, reversed) => {
    sortBy(key, reversed);
    reload();
  };
  const field = el('input', {
    id: 'site-search', type: 'search', 'aria-label': 'Search the sites', placeholder: 'Name, cluster, version or status', autocomplete: 'off', spellcheck: false, oninput: () => choose(''),
  });
  const sort = el('select', { id: 'sort-by', onchange: () => onSort(sort.value, false) },
    ...COLUMNS.filter(([, key]) => key).map(([title, value]) => el('option', { value }, value === 'status' ? 'problems first' : value === 'name' ? value : title.toLowerCase())));
  const titles = el('div', { className: 'cells titles' }, ...COLUMNS.map(([title, value]) => el('span', {},
    value ? el('button', { type: 'button', value, title: 'Sort by this column', onclick: () => onSort(value, sort.value === value && !reverse) }, title) : title)));
  const by = el('select', { id: 'group-by', onchange: () => choose('') }, ...['name', 'status', 'version'].map((value) => el('option', { value }, value)));
  const grouping = el('p', { className: 'choice' }, el('label', { htmlFor: 'group-by' }, 'Group by'), by);
  const groups = el('div', { className: 'groups' }), total = el('p', { className: 'soft' }), buttons = el('p', { className: 'buttons' });
  const inviteHint = el('p', { id: 'invite-hint', hidden: true }, message('soft', 'To invite a site or replace a device, log in with `sudo bucket-relay page --invite`.'));
  const invitations = el('div', { id: 'invitations' });
  const query = () => ({ filter: field.value.trim(), by: by.value, group, sort: sort.value, reverse: reverse ? 'yes' : '' });
  const list = siteList({
    query,
    heading: titles,
    empty: 'No sites yet. A site appears here when it has joined with an invitation.',
    received(response) {
      if (group && !response.total) choose(''); // the group no longer exists
      const { sites } = state.view.summary;
      setText(total, response.sites < sites ? `${number(response.sites)} of ${count(sites, 'site')}` : count(sites, 'site'));
      setButtons(buttons, [state.view.invite && !state.view.static && ['Invite …', inviteSite, 'main']]);
      inviteHint.hidden = state.view.invite || !state.view.operate || state.view.static;
      drawInvitations(invitations, response.invitations);
      grouping.hidden = sites <= FEW_SITES;
      groups.hidden = grouping.hidden || (response.groups.length < 2 && !group);
      syncList(groups, response.groups, (g) => g.name, (g) => el('button', { type: 'button', className: 'group', onclick: () => choose(group === g.name ? '' : g.name) }),
        (e, g) => drawGroup(e, g, g.name === group));
    },
  });
  list.noMatch = 'No site matches the search.';
  sortBy('status', false);
  parent.append(el('div', { className: 'heading' }, el('h2', { id: 'sites-title' }, 'Sites'), total, buttons), inviteHint,
    el('div', { className: 'toolbar' }, field, el('p', { className: 'choice' }, el('label', { htmlFor: 'sort-by' }, 'Sort by'), sort), grouping), groups, list.element, invitations);
  return {
    load: () => list.load(),
    search(text) {
      field.value = text;
      return choose('');
    },
  };
}

// siteList returns a list of sites. options has further arguments of PagedList, and must have query.
function siteList(options) {
  return new PagedList({
    path: 'page/sites.json',
    id: (s) => s.id,
    make: (s) => expandable(s.workers ? (row) => workersBody(row, options.query) : siteBody),
    update: (e, s) => e.show(s, ...siteCells(s)),
    order: '',
    ...options,
  });
}

// workersBody lists the sites behind the folded row of an invitation's workers. query returns the parameters of the outer list.
function workersBody(row, query) {
  const buttons = el('p', { className: 'buttons' });
  const workers = siteList({ query: () => ({ ...query(), workers: row.item.worker_of }) });
  return {
    element: el('div', {}, buttons, workers.element),
    load() {
      setButtons(buttons, tokenButtons(row.item));
      workers.load();
    },
  };
}

// tokenButtons returns the actions on a site's token. Workers share their token, and its rights never change.
function tokenButtons(site) {
  const hasToken = state.view.operate && site.token_expires && !site.revoked;
  if (site.worker_of) return [hasToken && ['Revoke the invitation …', () => revokeWorkers(site.worker_of), 'danger']];
  return [
    hasToken && (site.verified || site.rights) && ['Change …', () => changeSite(site)],
    state.view.invite && site.token_expires && site.verified && ['Replace device …', () => replaceDevice(site)],
    hasToken && ['Revoke …', () => revokeSite(site), 'danger'],
  ];
}

function describeUnused({ name, token_id: id, for_workers: isForWorkers }) {
  if (!isForWorkers) return `No listed device uses this invitation. To cancel it, run \`bucket-relay token revoke ${id}\`.`;
  return `No worker uses this invitation now. \`bucket-relay work\` starts one. To cancel the invitation, run \`bucket-relay sites revoke ${name}\`.`;
}

// drawInvitations lists the invitations that no site uses.
function drawInvitations(e, { rows, total }) {
  const row = (one) => el('div', { className: 'row' }, el('div', { className: 'description' }, badge('unknown', 'invited'), el('b', {}, one.name),
    message('soft', describeUnused(one))));
  setChildren(e, ...rows.map(row), total > rows.length && el('p', { className: 'soft' }, `${count(total - rows.length, 'more invitation is', 'more invitations are')} unused. Search for a name to see it.`));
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
  let queriedAt = null, queriedRights = '';
  const rights = () => JSON.stringify(row.item.rights);
  const notes = el('div', { className: 'notes' }), buttons = el('p', { className: 'buttons' }), status = el('p', { className: 'soft', role: 'status' });
  const dead = el('div'), get = latestOnly();
  const spools = spoolList(() => row.item.id, () => state.view.operate && Boolean(queriedAt));

  async function query() {
    const site = row.item;
    setText(status, `Querying ${site.name} …`);
    try {
      const list = await get('page/site.json', { of: site.name });
      if (!list) return;
      [queriedAt, queriedRights] = [new Date(), rights()];
      spools.show(list);
      dead.replaceChildren(...list.rows.filter((s) => s.dead).map((s) => new DeadLetters().show({ node: site.id, spool: s.name, label: s.kind === 'inbox' ? s.label : `${s.name} on ${site.name}`, files: s.dead })));
      for (const s of list.rows.filter((row) => row.retained?.failed)) {
        dead.append(new DeadLetters().show({ node: site.id, spool: s.name, label: `${s.name} on ${site.name}`, files: s.retained.failed, at_workers: true }));
      }
      setText(status, `As the site responded at ${timestamp(queriedAt)}.`);
    } catch (err) {
      setText(status, `Cannot query the site: ${err.message}`);
    }
  }

  return {
    element: el('div', {}, notes, buttons, status, spools.element, dead),
    load() {
      const site = row.item;
      const vanished = site.status === 'vanished' && message('reason', "The worker's jobs move to other workers. It leaves this list unless it returns.");
      setChildren(notes, vanished, site.status === 'silent' && message('reason', site.reason), message('remedy', site.remedy), message('reason', site.rights_note && `Rights: ${site.rights_note}`), message('reason', join(
        site.last_contact && `Last contact at ${timestamp(site.last_contact)}${site.address ? ` from ${site.address}` : ''}${site.server ? ` to ${site.server}` : ''}`,
        !queriedAt && site.reported && `figures reported ${relative(site.reported)}`, `node id ${site.id}`)));
      setButtons(buttons, [!site.revoked && ['Query the site', query], ...tokenButtons(site),
        state.view.operate && (site.silent || site.revoked) && ['Remove …', () => removeSite(site), 'danger']]);
      if (queriedAt && queriedRights !== rights()) { // the response describes the site before a change
        queriedAt = null;
        dead.replaceChildren();
        setText(status, '');
      }
      if (!queriedAt) spools.load();
    },
  };
}
