// The stand-in that filter and nexthop receive instead of a file name. It behaves like a string by
// turning each operation into a question. It refuses any operation that it cannot answer for all
// names.

// A question is a regular expression on the name. Its needs are the questions that it implies.
let asked = []; // questions of the current run: first those with preset answers, then new ones, answered yes
let next = 0;
let known = new Map();

const ask = (source, flags = '', needs = []) => {
  const key = source + '/' + flags;
  if (known.has(key)) return known.get(key);
  if (next === asked.length) asked.push({ key, source, flags, needs, yes: true });
  if (asked[next].key !== key) refuse('the result depends on more than the file name');
  if (next > 500) refuse('the code has too many branches');
  known.set(key, asked[next].yes);
  return asked[next++].yes;
};

const insides = new WeakMap(); // maps each stand-in to the value that it represents
const inside = (x) => (x !== null && typeof x === 'object' ? insides.get(x) : undefined);

// standIn returns an object whose properties come from get, which returns { is: value }.
const standIn = (behind, get) => {
  const wrong = () => refuse('the code treats the file name as an object');
  const proxy = new Proxy(Object.create(null), {
    get(_, key) {
      if (key === Symbol.toPrimitive) refuse('the code converts the file name to a number or another string');
      const found = get(key);
      return found ? found.is : refuse(`the code uses .${String(key)} on the file name or a value derived from it`);
    },
    set: wrong, has: wrong, ownKeys: wrong, defineProperty: wrong,
  });
  insides.set(proxy, behind);
  return proxy;
};

// number returns a stand-in for an integer. atLeast returns undefined if the comparison cannot be
// decided.
const number = (atLeast) => standIn({ atLeast }, () => undefined);

// Descriptions of the name and its parts, none of which is ever empty. The methods is, begins, ends
// and has return the question whether the part equals, starts with, ends with or contains c, or false
// if that is impossible. c is already quoted and stands for n characters.
const quote = (c) => c.replace(/[!-/:-@[-^`{-~]/g, '\\$&');
const after = (n) => (n ? `^[^]${n > 1 ? `{${n}}` : ''}` : '^');
const whole = { whole: true, is: (c) => `^${c}$`, begins: (c) => '^' + c, ends: (c) => c + '$', has: (c) => c };
const middle = (start, size) => ({
  is: (c, n) => n <= size && after(start) + c + (n < size ? '$' : ''),
  begins: (c, n) => n <= size && after(start) + c,
});
const tail = (size) => ({ is: (c, n) => n <= size && (n < size ? '^' : '') + c + '$', ends: (c, n) => n <= size && c + '$' });
const extension = { extension: true, is: (c) => /^\\\.[^.]*$/.test(c) && c + '$' }; // path.extname
const ending = { without: '.', is: (c) => `\\.${c}$` }; // the same without its dot
const lastPiece = (sep) => ({ without: sep, is: (c) => `(?:^|${quote(sep)})${c}$`, ends: (c) => c + '$' });
const before = (sep, i) => '^' + `[^${quote(sep)}]*${quote(sep)}`.repeat(i);
const piece = (sep, i) => ({ without: sep, is: (c) => `${before(sep, i)}${c}(?:${quote(sep)}|$)`, begins: (c) => before(sep, i) + c });

// holds asks one of those four questions about a part.
const holds = (text, how, c) => {
  if (typeof c !== 'string') refuse('the code compares the file name with a value that is not a string');
  if (c === '') return how !== 'is';
  if (text.lower && c !== c.toLowerCase() || text.without && c.includes(text.without)) return false;
  if (!text[how]) refuse('the code searches in a part of the file name');
  const source = text[how](quote(c), c.length);
  return source !== false && ask(source, text.lower ? 'i' : '', text.needs);
};

// matches asks a regular expression from the configuration as a question. fresh means that the caller
// ignores lastIndex.
const spent = new WeakSet();
const matches = (text, re, fresh) => {
  if (!text.whole) refuse(`${re} is applied to a part of the file name`);
  if (re.sticky || !fresh && re.global && spent.has(re)) refuse(`${re} resumes after its previous match; remove its g or y flag`);
  if (!fresh) spent.add(re);
  if (text.lower && !re.ignoreCase && /[A-Z[]|\\[^.dws/_-]/.test(re.source)) refuse(`${re} is applied to the lower-cased file name`);
  const flags = (text.lower || re.ignoreCase ? 'i' : '') + (re.unicode ? 'u' : '') + (re.unicodeSets ? 'v' : '');
  return ask(re.source, flags) ? standIn({}, () => refuse(`the code uses the text that ${re} matched`)) : null; // names have one line, so the flags m and s have no effect
};

// part returns a stand-in for a part of the name if all conditions hold. Otherwise it returns the
// fallback value of the first condition that fails.
const part = (text, lower, ...conditions) => {
  const needs = [];
  for (const [source, otherwise] of conditions) {
    if (!ask(source, '', needs.slice())) return otherwise;
    needs.push(source + '/');
  }
  return nameOf({ ...text, lower, needs });
};

const slice = (text, a = 0, b = Infinity) => {
  if (text.extension && a === 1 && b === Infinity) return part(ending, text.lower, ['\\.', ''], ['\\.[^\\.]+$', '']);
  if (!text.whole || !Number.isInteger(a) || b <= a || a < 0 && b !== Infinity) refuse('the code takes an unsupported substring of the file name');
  if (a < 0) return part(tail(-a), text.lower);
  return part(middle(a, b - a), text.lower, ...(a ? [[after(a + 1), '']] : []));
};

const nameOf = (text) => standIn(text, (key) => {
  const method = (most, f) => ({
    is: (...args) => (args.length > most || args.some(inside) ? refuse(`the code calls ${key} with unsupported arguments`) : f(...args)),
  });
  const expression = (re) => (re instanceof RegExp ? re : new RegExp(re));
  switch (key) {
    case 'startsWith': return method(1, (c) => holds(text, 'begins', c));
    case 'endsWith': return method(1, (c) => holds(text, 'ends', c));
    case 'includes': return method(1, (c) => holds(text, 'has', c));
    case 'indexOf': return method(1, (c) => {
      if (!holds(text, 'has', c)) return -1;
      const needs = [`${quote(c)}/${text.lower ? 'i' : ''}`];
      return holds({ ...text, needs }, 'begins', c) ? 0 : number((n) => n <= 1 || undefined);
    });
    case 'match': return method(1, (re) => matches(text, expression(re), true));
    case 'search': return method(1, (re) => {
      const { source, flags } = expression(re);
      if (!matches(text, expression(re), true)) return -1;
      return matches(text, new RegExp(`^(?:${source})`, flags), true) ? 0 : number((n) => n <= 1 || undefined);
    });
    case 'toLowerCase': return method(0, () => nameOf({ ...text, lower: true }));
    case 'toString': return method(0, () => nameOf(text));
    case 'slice': return method(2, (a, b) => slice(text, a, b));
    case 'substring': return method(2, (a, b) => (a < 0 ? refuse('the code takes an unsupported substring of the file name') : slice(text, a, b)));
    case 'substr': return method(2, (a, n) => slice(text, a, n === undefined || a < 0 && n >= -a ? undefined : a < 0 ? a : a + n));
    case 'charAt': return method(1, (i = 0) => (i < 0 ? '' : slice(text, i, i + 1)));
    case 'split': return method(1, (sep) => {
      if (!text.whole || !/^[^a-z\u0080-\uffff]$/i.test(sep)) refuse('the code splits the file name in an unsupported way');
      return pieces(sep, text.lower);
    });
    case 'length': return text.whole && { is: number((n) => n <= 1 || ask(after(n))) };
  }
  if (!text.whole || !/^\d+$/.test(String(key))) return undefined;
  return { is: +key ? part(middle(+key, 1), text.lower, [after(+key + 1), undefined]) : slice(text, 0, 1) };
});

// pieces returns a stand-in for the result of split.
const pieces = (sep, lower) => {
  let changed = false;
  const get = (i) => part(piece(sep, i), lower, ...(i ? [[before(sep, i), undefined]] : []), [`${before(sep, i)}[^${quote(sep)}]`, '']);
  const take = (f) => ({ is: () => { changed = true; return f(); } });
  return standIn({}, (key) => {
    if (changed) refuse('the code uses the result of split after pop or shift');
    switch (key) {
      case 'pop': return take(() => part(lastPiece(sep), lower, [`[^${quote(sep)}]$`, '']));
      case 'shift': return take(() => get(0));
      case 'length': return { is: number((n) => n <= 1 || ask(before(sep, n - 1))) };
      case Symbol.iterator: return { is: function* () { for (let i = 0, p; (p = get(i)) !== undefined; i++) yield p; } };
    }
    return /^\d+$/.test(String(key)) && { is: get(+key) };
  });
};
