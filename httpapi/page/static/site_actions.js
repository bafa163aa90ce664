// The actions that invite, change, replace and revoke sites. Each asks the node for a dry run, and shows its result for
// confirmation.

import { closeDialog, confirm, filesForSite, loadAll, openDialog } from './actions.js';
import { call } from './api.js';
import { el, message, notify, setChildren, syncList } from './dom.js';
import { files, shortName } from './format.js';

const p = (text, className = '') => text && el('p', {}, message(className, text));
const words = (input) => [...new Set(input.value.split(/[\s,]+/).filter(Boolean))];
const without = (all = [], others = []) => all.filter((one) => !others.includes(one));
const title = (text) => el('h2', { id: 'dialog-title' }, text);
const closeButton = (label) => el('button', { type: 'button', onclick: closeDialog }, label);
const textInput = (id, value = '', placeholder = '') => el('input', { id, value, placeholder, autocomplete: 'off', autocapitalize: 'off', spellcheck: false });
const labelled = (label, input) => el('p', {}, el('label', { htmlFor: input.id }, label), input);
const checkbox = (label, properties) => el('label', { className: 'check' }, el('input', { type: 'checkbox', ...properties }), el('span', {}, label));

// ask opens a form. dryRun is called when the user submits it, and returns the arguments of confirm. If it throws, the
// form stays open and shows the error.
function ask(heading, fields, dryRun) {
  const failure = el('p', { className: 'failure', role: 'alert' }), submit = el('button', { className: 'main' }, 'Continue');
  const form = el('form', {
    oninput: () => failure.replaceChildren(),
    onsubmit: async (event) => {
      event.preventDefault();
      submit.disabled = true;
      try {
        const confirmation = await dryRun();
        if (form.isConnected) confirm(...confirmation); // the user may have cancelled
      } catch (err) {
        setChildren(failure, message('', err.message));
      }
      submit.disabled = false;
    },
  }, title(heading), ...fields, failure, el('p', { className: 'buttons' }, closeButton('Cancel'), submit));
  openDialog(form);
}

const OPTION_EFFECTS = {
  replace: 'a new file replaces a file of the same name',
  'by-sender': 'each sender has a directory',
  processed: 'senders keep each file until it is processed',
  results: 'a job fails if the name of its result is taken',
};

// optionsWhere returns the options that pass a test, by cluster. It omits a cluster that has none.
function optionsWhere(clusters, test) {
  return Object.fromEntries(clusters.map((cluster) => [cluster, Object.keys(OPTION_EFFECTS).filter((name) => test(cluster, name))]).filter(([, names]) => names.length));
}

// optionsOf is safe for a cluster with a name such as "constructor".
const optionsOf = (options = {}, cluster) => (Object.hasOwn(options, cluster) ? options[cluster] : []);

// parseCollects splits the words of the field Collects into clusters and options, as in "orders,processed". It returns
// the clusters, and a map from "cluster,option" to whether the option is on. A cluster in current is never an option.
function parseCollects(text, current) {
  const clusters = new Set(), typed = new Map();
  let last = '';
  for (const word of text.split(/[\s,]+/).filter(Boolean)) {
    const option = word.replace(/^no-/, '');
    if (last && Object.hasOwn(OPTION_EFFECTS, option) && !current.includes(word)) typed.set(`${last},${option}`, option === word);
    else clusters.add(last = word);
  }
  return { clusters: [...clusters], typed };
}

const existingClusters = async () => (await loadAll({ list: 'clusters' })).filter((c) => c.mode).map((c) => c.name).sort();

const MAX_OFFERED = 12; // clusters below one input

// clusterChoices offers the existing clusters that an input lacks. While the last word begins the names of some
// clusters, it offers only those, and a click completes the word.
function clusterChoices(input, loading) {
  const box = el('p', { className: 'choices', id: `${input.id}-choices` }), initial = input.value;
  const draw = (known) => {
    const [last] = input.value.match(/[^\s,]*$/), unused = without(known, words(input));
    const isPartial = input.value !== initial && !known.includes(last) && unused.some((name) => name.startsWith(last));
    const prefix = isPartial ? last : '', offered = unused.filter((name) => name.startsWith(prefix));
    const add = (name) => {
      const kept = input.value.slice(0, input.value.length - prefix.length).replace(/[\s,]+$/, '');
      input.value = kept ? `${kept}, ${name}` : name;
      input.dispatchEvent(new Event('input', { bubbles: true }));
      input.focus();
    };
    setChildren(box, ...offered.slice(0, MAX_OFFERED).map((name) => el('button', { type: 'button', onclick: () => add(name) }, `+ ${name}`)),
      offered.length > MAX_OFFERED && el('span', { className: 'soft' }, `Type to find ${offered.length - MAX_OFFERED} more.`));
  };
  loading.then((known) => {
    input.addEventListener('input', () => draw(known));
    draw(known);
  }, (err) => setChildren(box, message('soft', `Cannot list the clusters: ${err.message}`)));
  return box;
}

// settingsOf is like optionsOf for the settings of an outbox.
const settingsOf = (all = {}, cluster) => (Object.hasOwn(all, cluster) ? all[cluster] : {});

// outboxFields returns the inputs for the settings of one outbox. The node validates their values.
function outboxFields(cluster, settings) {
  const text = (name, label, example) => labelled(label, Object.assign(textInput(`${name}-${cluster}`, settings[name], example), { name }));
  return el('details', { className: 'outbox', open: Object.keys(settings).length > 0 }, el('summary', {}, `Options for sending to ${cluster}`),
    text('rate', 'Rate', 'no limit, or such as 200KB/s'), text('send_window', 'Send window', 'always, or such as 22:00-06:00 Europe/Berlin'),
    text('keep', 'Keep delivered files', 'not at all, or such as 7d'),
    checkbox('Deliver the files in order (ordered)', { name: 'ordered', defaultChecked: settings.ordered === 'true' }));
}

// changedSettings returns the inputs of outboxFields that differ from before, by cluster. An empty value restores the default.
function changedSettings(outboxes, before) {
  const valueOf = (input) => (input.type === 'checkbox' ? String(input.checked || '') : input.value.trim());
  const changesOf = (box) => [...box.querySelectorAll('input')].map((input) => [input.name, valueOf(input)])
    .filter(([name, value]) => value !== (settingsOf(before, box.dataset.id)[name] ?? ''));
  return Object.fromEntries([...outboxes.children].filter((box) => changesOf(box).length).map((box) => [box.dataset.id, Object.fromEntries(changesOf(box))]));
}

// rightsFields returns the inputs for a site's rights, and a function that reads them.
function rightsFields({ send = [], collect = [], options, send_options: settings }) {
  const sends = textInput('send', send.join(', '), 'clusters, separated by commas'), collects = textInput('collect', collect.join(', '), 'clusters, separated by commas');
  const boxes = el('div'), known = existingClusters();
  const boxesOf = (cluster) => el('div', {}, ...Object.entries(OPTION_EFFECTS).map(([name, effect]) =>
    checkbox(`In ${cluster}, ${effect} (${name})`, { value: `${cluster},${name}`, defaultChecked: optionsOf(options, cluster).includes(name) })));
  const drawOptions = () => {
    const { clusters, typed } = parseCollects(collects.value, collect);
    syncList(boxes, without(clusters, ['*']), (cluster) => cluster, boxesOf, () => {});
    for (const box of boxes.querySelectorAll('input')) { // a typed option decides its box for as long as it is in the field
      if (typed.has(box.value) || box.disabled) box.checked = typed.get(box.value) ?? box.defaultChecked;
      box.disabled = typed.has(box.value);
    }
  };
  const isChecked = (cluster, name) => [...boxes.querySelectorAll(':checked')].some((box) => box.value === `${cluster},${name}`);
  collects.addEventListener('input', drawOptions);
  drawOptions();
  const outboxes = el('div');
  const drawOutboxes = () => syncList(outboxes, without(words(sends), ['*']), (cluster) => cluster, (cluster) => outboxFields(cluster, settingsOf(settings, cluster)), () => {});
  sends.addEventListener('input', drawOutboxes);
  drawOutboxes();
  return {
    fields: [labelled('Sends to', sends), clusterChoices(sends, known), labelled('Collects', collects), clusterChoices(collects, known), boxes, outboxes],
    read() {
      const { clusters, typed } = parseCollects(collects.value, collect);
      const [misplaced] = parseCollects(sends.value, send).typed.keys();
      if (misplaced) throw new Error(`Sends to has \`${misplaced}\`, but only an inbox has that option. Put it under Collects.`);
      const setting = without(words(sends).slice(1), send).find((word) => word === 'ordered' || word.includes('='));
      if (setting) throw new Error(`Sends to has \`${setting}\`. Choose it under Options for sending instead.`);
      if ([...typed.keys()].some((option) => option.startsWith('*,'))) throw new Error('An option needs the name of one cluster instead of `*`.');
      return { send: words(sends), collect: clusters, options: optionsWhere(clusters, isChecked), send_options: changedSettings(outboxes, settings) };
    },
  };
}

// unknownClusters returns a warning for each cluster that does not exist, which is often a typing error.
async function unknownClusters({ send = [], collect }) {
  const known = ['*', ...await existingClusters()];
  return warnings({
    warnings: [...without(send, [...known, ...collect]).map((name) => `the cluster ${name} does not exist yet; files for it wait until it has an inbox`),
      ...without(collect, known).map((name) => `the cluster ${name} does not exist yet; this site will be its first inbox`)],
  });
}

// inboxNames adds the options of its inbox to each cluster.
export const inboxNames = ({ collect = [], options }) => collect.map((cluster) => (optionsOf(options, cluster).length ? `${cluster} (${options[cluster].join(', ')})` : cluster));

// outboxNames adds the settings of its outbox to each cluster.
export const outboxNames = ({ send = [], send_options: settings }) => send.map((cluster) => {
  const all = Object.entries(settingsOf(settings, cluster)).map(([name, value]) => (value === 'true' ? name : `${name}=${value}`));
  return all.length ? `${cluster} (${all.join(', ')})` : cluster;
});

function describeRights(rights) {
  return `sends to ${outboxNames(rights).join(', ') || 'no cluster'}; collects ${inboxNames(rights).join(', ') || 'no cluster'}${rights.renews ? '; its token renews itself' : ''}`;
}

export function inviteSite() {
  const name = textInput('site-name', '', 'shop-6'), rights = rightsFields({}), servers = textInput('servers', '', 'default: two members');
  ask('Invite a site', [labelled('Name', name), ...rights.fields, labelled('Servers (optional)', servers)], async () => {
    const request = { name: name.value.trim(), ...rights.read(), servers: words(servers) };
    const planned = await call('v1/invitations', {}, { ...request, dry_run: true });
    return [{
      title: `Invite ${request.name}?`, button: 'Create the invitation',
      body: [p(`The site ${describeRights(request)}.`), p(`It connects to ${planned.servers.join(' and ')}.`), ...warnings(planned),
        ...await unknownClusters({ collect: request.collect })], // the node has checked the others
    }, async () => {
      const made = await call('v1/invitations', {}, request);
      return () => showInvitation(request.name, made);
    }];
  });
}

export function replaceDevice(site) {
  const servers = textInput('servers', '', 'default: two members');
  ask(`Replace the device of ${site.name}`, [p("The new device takes over the site's name, rights and waiting files."), labelled('Servers (optional)', servers)], async () => {
    const request = { name: site.name, replace: true, servers: words(servers) };
    const planned = await call('v1/invitations', {}, { ...request, dry_run: true });
    return [{
      title: `Replace the device of ${site.name}?`, button: 'Replace the device', danger: true,
      body: [p('The old device is locked out at once. This cannot be undone.'), ...filesOnDevice(planned.replaces), ...filesForSite(site),
        p(`The new device connects to ${planned.servers.join(' and ')}, and gets the default directories.`), ...warnings(planned)],
    }, async () => {
      const made = await call('v1/invitations', {}, request);
      return () => showInvitation(site.name, made);
    }];
  });
}

const filesOnDevice = ({ backlog, retained }) => [
  p(backlog && `The device last reported ${files(backlog)} in its outboxes, and cannot send any that remain.`),
  p(retained && `The device has the second copy of ${files(retained)} that no consumer has processed yet.`),
];

const warnings = (invited) => (invited.warnings || []).map((text) => p(`Warning: ${text}`, 'warn'));

function showInvitation(name, made) {
  const text = el('textarea', { id: 'invitation', value: made.invitation, readOnly: true, rows: 5, spellcheck: false, 'aria-label': 'Invitation', onfocus: () => text.select() });
  const copy = el('button', {
    type: 'button', className: 'main',
    onclick: async () => {
      text.select();
      try {
        await navigator.clipboard.writeText(made.invitation);
        copy.textContent = 'Copied';
      } catch {
        copy.textContent = 'Copy the selected text';
      }
    },
  }, 'Copy');
  openDialog(el('form', {}, title(`Invitation for ${name}`), p('Keep it as secret as a password. It is shown only once.'), text,
    p('At the site, run `sudo bucket-relay join --start` and paste it. On Windows, run it as administrator without sudo. The site appears in the list when it has started.'),
    p(`To cancel the invitation, run \`bucket-relay token revoke ${made.token_id}\`.`, 'soft'), ...warnings(made), el('p', { className: 'buttons' }, closeButton('Close'), copy)));
}

// changeSite requests only the differences, so that it does not undo a change that another operator has made meanwhile.
export function changeSite(site) {
  const before = site.rights || { send: site.sends || [], collect: site.collects || [] };
  const rights = rightsFields(before), renew = !before.renews && checkbox('Renew its token automatically', { id: 'renew' });
  ask(`Change ${site.name}`, [...rights.fields, renew], async () => {
    const after = rights.read(), request = { sites: [site.name], renew: Boolean(renew && renew.firstChild.checked) };
    for (const kind of ['send', 'collect']) {
      request[kind] = without(after[kind], before[kind]);
      request[`stop_${kind}`] = without(before[kind], after[kind]);
    }
    const onlyIn = (a, b) => optionsWhere(after.collect, (cluster, name) => without(optionsOf(a.options, cluster), optionsOf(b.options, cluster)).includes(name));
    request.options = onlyIn(after, before);
    request.stop_options = onlyIn(before, after);
    request.send_options = after.send_options;
    const changes = ['send', 'send_options', 'stop_send', 'collect', 'stop_collect', 'options', 'stop_options'].flatMap((kind) => Object.keys(request[kind]));
    if (!request.renew && !changes.length) throw new Error('Nothing has been changed.');
    const planned = await setRights({ ...request, dry_run: true });
    if (!planned.changed) throw new Error('The site already has these rights.');
    const withdraws = request.stop_send.length + request.stop_collect.length > 0;
    return [{
      title: `Change ${site.name}?`, button: 'Change the site', danger: withdraws,
      body: [p(`Before: ${describeRights(planned.before)}`, 'soft'), p(`After: ${describeRights(planned.after)}`), ...await unknownClusters(request),
        p(withdraws && "A withdrawn right ends at once. The files on the site's disk stay there."),
        p(planned.removed_collectors && 'Its inbox for a withdrawn cluster leaves the network. Files that are queued for that inbox wait until you move them.'),
        p(planned.silent && 'The site is out of contact, and catches up when it returns.'), p(site.rights_note && `Note: ${site.rights_note}`, 'warn')],
    }, async () => {
      await setRights(request);
      notify(`The rights of ${site.name} are changed.`);
    }];
  });
}

// setRights returns the effect on the one site of a request, and throws if the node has skipped that site.
async function setRights(request) {
  const { sites: [effect] } = await call('v1/sites/rights', {}, request);
  if (effect.skipped) throw new Error(effect.skipped);
  return effect;
}

export async function revokeSite(site) {
  const request = { sites: [site.name] };
  let planned;
  try {
    ({ sites: [planned] } = await call('v1/sites/revoke', {}, { ...request, dry_run: true }));
  } catch (err) {
    notify(`Cannot revoke ${site.name}: ${err.message}`, true);
    return;
  }
  const fate = (inbox) => p(inbox.fails_over ? `The other inboxes of ${inbox.cluster} take over its files, but files from ordered outboxes wait.`
    : `Files for ${shortName(`${inbox.cluster} on ${site.name}`)} wait at their senders until a new device takes over.`);
  confirm({
    title: `Revoke ${site.name}?`, button: 'Revoke the site', danger: true,
    body: [p("The network rejects all of the site's tokens and closes its tunnels. This cannot be undone."), ...(planned.inboxes || []).map(fate),
      ...filesForSite(site),
      ...filesOnDevice(planned),
      p(`To put a device in its place, press Replace device or run \`bucket-relay invite ${site.name} --replace\`.`, 'soft')],
  }, async () => {
    await call('v1/sites/revoke', {}, request);
    notify(`Site ${site.name} is revoked.`);
  });
}

// revokeWorkers ends all workers of an invitation.
export async function revokeWorkers(invitation) {
  const request = { sites: [invitation] };
  try {
    await call('v1/sites/revoke', {}, { ...request, dry_run: true });
  } catch (err) {
    notify(`Cannot revoke ${invitation}: ${err.message}`, true);
    return;
  }
  confirm({
    title: `Revoke the invitation ${invitation}?`,
    button: 'End all its workers',
    danger: true,
    body: [p('All workers of this invitation end, and it admits no new worker. This cannot be undone.'), p('Their jobs move to other workers, or wait at their senders.')],
  }, async () => {
    await call('v1/sites/revoke', {}, request);
    notify(`The invitation ${invitation} is revoked.`);
  });
}
