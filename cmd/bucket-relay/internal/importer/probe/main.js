// Loads the configuration and responds to the request.

const writeSync = fs.writeSync;
const end = process.reallyExit;
const answer = (value) => {
  const bytes = Buffer.from('\n' + JSON.stringify(value) + '\n');
  for (let at = 0; at < bytes.length;) {
    try { at += writeSync(1, bytes, at); } catch (e) { if (e.code !== 'EAGAIN') throw e; }
  }
  end.call(process, 0);
};
const firstLine = (e) => String(e && e.message || e).split('\n')[0];

// decide routes one file as the legacy uploader does.
const decide = (config, file) => {
  try {
    const kept = config.filter([file]);
    if (!Array.isArray(kept)) refuse('filter does not return an array');
    if (kept.length === 0) return { stays: 'filter' };
    if (kept.length > 1 || kept[0] !== file) refuse('filter returns names that it was not given');
    const to = config.nexthop(file);
    if (inside(to)) refuse('the cluster name is computed from the file name; use an expression such as split(name, "_")[0]');
    if (to instanceof Promise) refuse('nexthop returns a promise, which bucket-relay for Node.js does not await');
    return to || to === 0 ? { to: String(to) } : { stays: 'nexthop' };
  } catch (e) {
    if (!refused && e && e.code === 'ERR_INVALID_ARG_TYPE') refused = firstLine(e);
    return { stays: 'error', why: firstLine(e) };
  }
};

const same = (a, b) => JSON.stringify(a) === JSON.stringify(b);

// join builds a branch from a question and its two subtrees, or omits a question that does not affect
// the result. without returns the tree that remains if a question, and every question that implies it,
// is answered no.
const join = (q, yes, no) => (same(yes, no) || same(without(yes, q.key), no) ? yes : { ...q, yes, no });
const without = (tree, key) => {
  if (!tree.source) return tree;
  if (tree.needs.includes(key)) return without(tree.no, key);
  return join(tree, without(tree.yes, key), without(tree.no, key));
};

let runs = 0;
const explore = (config, given) => {
  const once = () => {
    asked = given.slice(); next = 0; known = new Map();
    return { leaf: decide(config, nameOf(whole)), asked };
  };
  const first = once();
  if (!refused && !same(first, once())) refused = 'the result for the same file name varies between calls';
  if (++runs > 2000) refused = refused || 'the code has too many branches';
  let tree = first.leaf;
  for (let i = first.asked.length - 1; i >= given.length && !refused; i--) {
    const q = first.asked[i];
    const no = explore(config, [...first.asked.slice(0, i), { ...q, yes: false }]);
    tree = join(q, tree, no);
  }
  return tree;
};

// answersFor routes the names often enough to detect a function that sends one file in a thousand
// elsewhere.
const answersFor = (config, names) => {
  const each = () => names.map((n) => decide(config, n));
  const answers = each();
  for (let calls = 0; calls < 5000 && !refused; calls += names.length) {
    if (!same(answers, each())) refused = 'the result for the same file name varies between calls';
  }
  const together = refused ? [] : config.filter(names.slice());
  const kept = names.filter((_, i) => answers[i].stays !== 'filter');
  if (!refused && !same([...together].sort(), kept.sort())) refused = 'the result of filter for one file depends on the other files';
  return answers;
};

// describe returns the kind of a configuration and its settings.
const describe = (config) => {
  const { server, clusters, network, filter, nexthop, spool } = config;
  const isFunction = (f) => typeof f === 'function';
  const kind = isFunction(filter) || isFunction(nexthop) ? 'uploader'
    : server && typeof server === 'object' ? 'network'
      : clusters && Object.values(clusters).every(Array.isArray) ? 'static'
        : spool || network && network.cluster ? 'collector' : '';
  const keys = Object.keys(config).flatMap((k) => (k === 'network' ? Object.keys(network || {}).map((l) => k + '.' + l) : k));
  const { max_conn, cron_time, id, address, port } = config;
  return {
    kind, keys, max_conn, cron_time, id, address, port, server, clusters, network,
    spool: typeof spool === 'string' ? path.resolve(spool) : undefined, relative: typeof spool === 'string' && !path.isAbsolute(spool),
  };
};

const main = () => {
  let parse;
  if (!request.names) {
    try {
      ({ parse } = require('internal/deps/acorn/acorn/dist/acorn'));
    } catch { refused = `Node.js ${process.version} does not expose its JavaScript parser; use Node.js 20`; }
    guard();
    const compile = Module.prototype._compile;
    Module.prototype._compile = function (content, ...more) {
      let text = content;
      try { text = parse ? rewrite(content, parse) : content; } catch (e) { refused = refused || firstLine(e); }
      return compile.call(this, text, ...more);
    };
  }
  process.exit = () => answer({ error: 'it calls process.exit' });
  process.argv = [process.argv[0], 'bucket-relay', request.file];
  let config;
  try {
    request.file = fs.realpathSync(request.file); // the form that appears in stack traces
    config = Module.createRequire(request.file)(request.file);
  } catch (e) {
    return answer({ error: (e instanceof SyntaxError ? String(e.stack).split('\n')[0] + ': ' : '') + firstLine(e) });
  }
  if (config === null || typeof config !== 'object') return answer({ error: 'it exports nothing' });
  if (request.names) {
    const answers = request.names.length > 0 ? answersFor(config, request.names) : [];
    return answer({ answers, refused, code: [config.filter, config.nexthop].map(String) });
  }
  const said = describe(config);
  if (said.kind === 'uploader') {
    Object.defineProperty(config, 'clusters', { get: () => refuse('the code reads the table of clusters') });
    exploring = true;
    said.tree = refused ? undefined : explore(config, []);
    exploring = false;
  }
  return answer({ ...said, refused, here: [...here] });
};
try { main(); } catch (e) { answer({ error: firstLine(e) }); }
