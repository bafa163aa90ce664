// Replacements for JavaScript operators and functions that would not notice a stand-in, or whose
// results depend on more than the file name.

const plain = {
  '==': (a, b) => a == b, '===': (a, b) => a === b,
  '<': (a, b) => a < b, '>': (a, b) => a > b, '<=': (a, b) => a <= b, '>=': (a, b) => a >= b,
};
const turned = { '<': '>', '>': '<', '<=': '>=', '>=': '<=' };

const compare = (op, a, b) => {
  if (op[0] === '!') return !compare('=' + op.slice(1), a, b);
  if (!inside(a) && inside(b)) return compare(turned[op] || op, b, a);
  const x = inside(a);
  if (!x || a === b) return plain[op](a, b);
  if (x.atLeast && Number.isInteger(b)) {
    const reaches = (n) => {
      const yes = x.atLeast(n);
      return yes === undefined ? refuse('the code calculates with a position in the file name') : yes;
    };
    if (op[0] === '=') return reaches(b) && !reaches(b + 1);
    return op[0] === '>' ? reaches(op === '>' ? b + 1 : b) : !reaches(op === '<' ? b : b + 1);
  }
  if (op[0] !== '=') refuse('the code compares the file name by alphabetical order');
  if (inside(b)) refuse('the code compares two parts of the file name');
  if (b === undefined || b === null || op === '===' && typeof b !== (x.atLeast ? 'number' : 'string')) return false;
  return x.is ? holds(x, 'is', b) : refuse('the code compares the result of a regular expression match');
};
const find = (list, x) => list.findIndex((y) => compare('===', x, y));

// The functions that rewrite substitutes for operators.
globalThis.$relay = {
  compare,
  pick(x, cases) {
    const list = inside(x) ? cases() : [];
    const at = find(list, x);
    return at < 0 ? x : list[at];
  },
  type(type, value) {
    const x = type === 'object' && inside(value());
    return !x ? type : x.atLeast ? 'number' : x.is ? 'string' : type;
  },
  key(x, object) { // only own properties count, not inherited ones
    if (!inside(x)) return x;
    if (inside(object())) refuse('the code indexes the file name with a value derived from it');
    const keys = Object.keys(object());
    const at = find(keys, x);
    return at < 0 ? '\0' : keys[at];
  },
  unknown: () => refuse('the code uses await or yield'),
  sign(x) { return inside(x) && inside(x).atLeast ? 1 : x; }, // for ~indexOf(…), where it is neither -1 nor 0
};

// rewrite replaces the operators in a program and preserves its line numbers.
const rewrite = (source, parse) => {
  const code = (n) => source.slice(n.start, n.end);
  const later = (n) => `()=>(${/\b(await|yield)\b/.test(code(n)) ? '$relay.unknown()' : code(n)}${code(n).includes('//') ? '\n' : ''})`;
  const write = (n) => {
    const call = n.type === 'ExpressionStatement' && n.expression.type === 'CallExpression' && code(n.expression.callee);
    if (call && /^(console\.\w+|([\w$]+\.)*log)$/.test(call)) return ';' + code(n).replace(/[^\n]/g, ''); // logging does not affect routing
    const children = Object.keys(n).filter((k) => !(n.shorthand && k === 'key')).flatMap((k) => n[k])
      .filter((c) => c && typeof c.type === 'string' && c.end > c.start).sort((a, b) => a.start - b.start);
    const gaps = children.map((c, i) => source.slice(i ? children[i - 1].end : n.start, c.start));
    const end = source.slice(children.length ? children[children.length - 1].end : n.start, n.end);
    const text = (edit = (c, i, s) => s) => children.map((c, i) => gaps[i] + edit(c, i, write(c))).join('') + end;
    const comma = (call) => { // replaces the operator with a comma, skipping comments and keeping parentheses
      gaps[1] = gaps[1].replace(/\/\*[^]*?\*\/|\/\/.*/g, '').replace(n.operator, ',');
      return `$relay.${call}${text()})`;
    };
    if (n.type === 'BinaryExpression' && /^([=!]==?|[<>]=?)$/.test(n.operator)) return comma(`compare('${n.operator}',`);
    if (n.type === 'BinaryExpression' && n.operator === 'in' && n.left.type !== 'PrivateIdentifier') {
      return text((c, i, s) => (i ? s : `$relay.key(${s},${later(n.right)})`));
    }
    if (n.type === 'UnaryExpression' && n.operator === 'typeof') return `$relay.type(${text()},${later(n.argument)})`;
    if (n.type === 'UnaryExpression' && n.operator === '~') return text((c, i, s) => `$relay.sign(${s})`);
    if (n.type === 'MemberExpression' && n.computed && n.object.type !== 'Super') {
      return text((c, i, s) => (c === n.property ? `$relay.key(${s},${later(n.object)})` : s));
    }
    if (n.type === 'SwitchStatement') {
      const cases = n.cases.filter((c) => c.test).map((c) => `(${later(c.test)})()`);
      return text((c, i, s) => (c === n.discriminant ? `$relay.pick(${s},()=>[${cases}])` : s));
    }
    return text();
  };
  return write(parse(source, { ecmaVersion: 'latest', sourceType: 'script', allowReturnOutsideFunction: true }));
};

// here records the machine-specific values that the configuration read while it was loaded.
const here = new Set();

// guard patches built-in functions. Functions that compare values learn to handle stand-ins. Functions
// whose results depend on more than the name refuse while filter and nexthop are being explored.
const guard = () => {
  const replace = (object, key, f, most = 0) => {
    const old = object[key];
    object[key] = function (x, ...more) {
      if (![x, ...more].some(inside)) return old.call(this, x, ...more);
      return more.length > most ? refuse(`the code calls ${key} with arguments besides the file name`) : f(this, x, ...more);
    };
  };
  const text = (x) => (inside(x).is ? inside(x) : refuse('the code passes a value derived from the file name where a string is expected'));
  replace(RegExp.prototype, 'test', (re, x) => matches(text(x), re, false) !== null);
  replace(RegExp.prototype, 'exec', (re, x) => matches(text(x), re, false));
  replace(Array.prototype, 'includes', (list, x) => find(list, x) >= 0);
  replace(Array.prototype, 'indexOf', (list, x) => find(list, x));
  replace(Array.prototype, 'lastIndexOf', () => refuse('the code calls lastIndexOf with the file name'));
  replace(Set.prototype, 'has', (set, x) => find([...set], x) >= 0);
  replace(Map.prototype, 'has', (map, x) => find([...map.keys()], x) >= 0);
  replace(Map.prototype, 'get', (map, x) => ([...map][find([...map.keys()], x)] || [])[1]);
  replace(Object.prototype, 'hasOwnProperty', (object, x) => find(Object.keys(object), x) >= 0);
  replace(Object, 'is', (_, x, y) => compare('===', x, y), 1);
  replace(path, 'basename', (_, x) => x);
  replace(path, 'extname', (_, x) => {
    const { whole, lower } = text(x);
    return whole ? part(extension, lower, ['\\.', '']) : refuse('the code calls path.extname on a part of the file name');
  });

  const more = (what) => (exploring ? refuse(`the result depends on more than the file name: ${what}`) : /^(os|variable)\b/.test(what) && here.add(what));
  const impure = (f, what, needless = () => false) => {
    const check = (args) => needless(args) || more(what);
    return new Proxy(f, {
      apply(_, self, args) { check(args); return Reflect.apply(f, self, args); },
      construct(_, args, target) { check(args); return Reflect.construct(f, args, target); },
    });
  };
  for (const module of ['fs', 'fs/promises', 'os', 'child_process', 'crypto', 'http', 'https', 'net']) {
    const functions = require(module);
    for (const [key, { value, writable }] of Object.entries(Object.getOwnPropertyDescriptors(functions))) {
      if (typeof value === 'function' && writable) functions[key] = impure(value, `${module}.${key}`);
    }
  }
  if (globalThis.fetch) globalThis.fetch = impure(fetch, 'fetch');
  Math.random = impure(Math.random, 'Math.random');
  Date.now = impure(Date.now, 'the time');
  process.hrtime = impure(process.hrtime, 'the time');
  const { performance } = require('perf_hooks');
  performance.now = impure(performance.now, 'the time');
  globalThis.Date = impure(Date, 'the time', (args) => args.length > 0);
  process.env = new Proxy(process.env, { get: (env, key) => { more(`variable ${String(key)}`); return env[key]; } });
};
