package importer

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
)

// functions generates random filter and nexthop functions. It uses translatable constructs, and odd
// ones that are mostly untranslatable and easy to translate wrongly.
type functions struct {
	*rand.Rand
	odd int // number of odd constructs still to generate
}

// word returns a string that also occurs in the generated names.
func (r *functions) word() string {
	return pick(r.Rand, "a", "json", ".json", "alarm", "_", "a_", "x.", ".", "7", "A", "Json", "é", "ab", "_a", "", "a.json")
}

func (r *functions) quoted() string { return "'" + r.word() + "'" }

// name returns a file name built from such words.
func (r *functions) name() string {
	name := ""
	for range 1 + r.IntN(4) {
		name += pick(r.Rand, r.word(), r.word(), "-", "b", "x")
	}
	return "n"[:r.IntN(2)] + strings.TrimLeft(name, ".")
}

// part returns an expression for the name or a substring of it, which may be empty or undefined.
func (r *functions) part() string {
	if r.odd > 0 && r.IntN(2) == 0 {
		r.odd--
		return r.oddPart()
	}
	f := pick(r.Rand, "f", "f", "f.toLowerCase()")
	n := strconv.Itoa(r.IntN(3))
	sep := pick(r.Rand, "'_'", "'.'", "'-'")
	return pick(r.Rand, f, f, "path.extname("+f+")", "path.extname("+f+").toLowerCase()", "path.extname("+f+").slice(1)",
		f+".split("+sep+")["+n+"]", f+".split("+sep+").pop()", f+".split("+sep+").shift()", "["+f+"].map((x) => x.split("+sep+")).map(([, x]) => x)[0]",
		f+".slice(-"+pick(r.Rand, "1", "5")+")", f+".slice("+n+")", f+".slice("+n+", 3)", f+".substr("+n+", 2)", f+".substr(-2)", f+".substring("+n+", 4)",
		f+"["+n+"]", f+".charAt("+n+")", "path.basename("+f+")")
}

func (r *functions) oddPart() string {
	w := r.quoted()
	return pick(r.Rand, "(f + '')", "String(f)", "`${f}`", "f.trim()", "f.toUpperCase()", "f.toLocaleLowerCase()", "f.concat("+w+")", "f.replace("+w+", 'b')", "[...f][0]", "Object(f)",
		"f.split('').reverse().join('')", "f.split('a')[0]", "f.split(/_/)[0]", "f.split('_', 1)[0]", "f.split('_').slice(1)[0]", "f.split('_').join('')", "f.slice(0, f.indexOf('_'))",
		"f.slice(f.lastIndexOf('.'))", "f.slice(0, -5)", "f.slice(1).slice(1)", "f.substring(3, 1)", "f.substring(2, 2)", "f.substr(-5, 2)", "f.slice(9)", "path.parse(f).ext", "path.join(f)", "path.basename(f, '.json')",
		"path.extname(f.slice(1))", "path.extname(f).slice(0, 2)", "JSON.stringify(f)", "JSON.parse(JSON.stringify(f))", "f.normalize()", "f.at(-1)", "f[f.length - 1]", "f.match(/a/)[0]", "(f.match(/^a_?/) || ['x'])[0]",
		"f.match(/a/g)", "Array.from(f)[0]", "f.valueOf()", "Reflect.get(f, 0)", "encodeURIComponent(f)", "f.padEnd(5)", "("+r.part()+" || "+w+")", "("+r.part()+" ?? "+w+")", "("+r.part()+" && "+w+")")
}

func (r *functions) oddCondition() string {
	w, p := r.quoted(), r.part()
	return "!!(" + pick(r.Rand, "f > "+w, w+" <= "+p, "f.localeCompare("+w+") < 0", "isNaN("+p+")", "parseInt(f) > 1", "+f > 1", "f == 7", "f === 7", p+" == 7", "f.charCodeAt(0) % 2", "Boolean("+p+")",
		"Array.isArray("+p+")", "f instanceof String", "f.constructor === String", "Object.is("+p+", "+w+")", "["+w+"].some((x) => x == "+p+")", "["+w+", 'x'].find((x) => f.endsWith(x))",
		"Object.keys(table).some((k) => f.startsWith(k))", "Object.entries(table).find(([k]) => k === "+p+")", "table.hasOwnProperty("+p+")", "Object.hasOwn(table, "+p+")", "new Map([["+w+", 1]]).get("+p+")",
		"new Map([[f, 1]]).has("+w+")", "new Set([f]).has("+w+")", "[f].includes("+w+")", "[f].indexOf("+w+") >= 0", "[f, 'x'].lastIndexOf("+p+") === 0", "(() => { try { return "+p+".length > 2; } catch { return true; } })()",
		"(() => { switch ("+p+") { case f: return true; case "+w+": return false; } })()", "f.split('_').length - 1", "f.split('_').length === 2", "f.indexOf('a', 1) > 0", "f.indexOf('a') > 1", "f.indexOf('a') < f.indexOf('_')", "f.lastIndexOf('a') > 0",
		"f.includes('a', 1)", "f.startsWith('a', 1)", "f.endsWith('a', 2)", "f.search(/_|x/)", "f.length % 2", "f.length", "f.length === 0", "once++ % 3", "global.test(f)", "global.exec(f)", "f.match(global)", "/a/y.test(f)",
		"RegExp('^' + f).test("+w+")", w+".includes(f)", w+".indexOf(f) >= 0", w+".match(f)", "f in { a: 1 }", "f.split('_').includes("+w+")", "f.split('_').some((x) => x === "+w+")", "[...f.split('_')].length > 2", "typeof "+p+" == 'undefined'",
		"typeof f.length === 'number'", "typeof f.match(/a/) === 'object'", "f.match(/a/) === f.match(/a/)", "f.match(/a/) == null", "void "+p, "`x${"+p+"}` === 'x'", "/(?:)/.test(f)", "/$^/.test(f)", "new RegExp("+w+").test(f)", "f.match("+w+")", "f.search("+w+") > 0") + ")"
}

func (r *functions) condition(depth int) string {
	if r.odd > 0 && r.IntN(2) == 0 {
		r.odd--
		return r.oddCondition()
	}
	if depth > 0 && r.IntN(3) == 0 {
		a, b := r.condition(depth-1), r.condition(depth-1)
		return pick(r.Rand, "!("+a+")", "("+a+" && "+b+")", "("+a+" || "+b+")", "("+a+" ? "+b+" : !"+b+")", "("+a+") === "+b)
	}
	f := pick(r.Rand, "f", "f", "f.toLowerCase()")
	n := strconv.Itoa(r.IntN(4))
	w := r.quoted()
	re := pick(r.Rand, `/\.json$/`, `/^a/`, `/^[^_]+_a/i`, `/a|_/g`, `/^\w+\.\w+$/`, `/(7|é)/`, `/A/i`)
	op := pick(r.Rand, "===", "!==", "==", "!=", ">", ">=", "<", "<=")
	return "!!(" + pick(r.Rand,
		r.part(), r.part()+" === "+w, r.part()+" === "+w, r.part()+" != "+w, w+" == "+r.part(), "["+w+", "+r.quoted()+"].includes("+r.part()+")",
		"["+w+", "+r.quoted()+"].indexOf("+r.part()+") >= 0", r.part()+" in table", "table["+r.part()+"]", "new Set(["+w+"]).has("+r.part()+")", "typeof "+r.part()+" === 'string'",
		"f.match("+re+")", re+".test(f)", re+".exec(f) !== null", "f.search("+re+") !== -1", "/json|^a/.test(f.toLowerCase())",
		f+".startsWith("+w+")", f+".endsWith("+w+")", f+".includes("+w+")", f+".indexOf("+w+") "+pick(r.Rand, "=== 0", "!== -1", "> -1", ">= 0", "< 0", "=== -1", "> 0"), "~"+f+".indexOf("+w+")",
		"f.length "+op+" "+n, n+" "+op+" f.split('_').length") + ")"
}

func (r *functions) nexthop() string {
	var b strings.Builder
	for range r.IntN(4) {
		if r.IntN(4) == 0 {
			fmt.Fprintf(&b, "  switch (%s) { case %s: case %s: return 'c1'; case %s: return 'c2'; }\n", r.part(), r.quoted(), r.quoted(), r.quoted())
			continue
		}
		fmt.Fprintf(&b, "  if (%s) return %s;\n", r.condition(2), pick(r.Rand, "'c1'", "'c2'", "'c3'", "undefined", "['c4']"))
	}
	return b.String() + "  return " + pick(r.Rand, "'c1'", "'c9'", "null", r.condition(1)+" && 'c5'") + ";\n"
}

// TestRandomFunctionsAndTheirRulesAgree imports random uploaders and checks that the functions and the
// resulting configuration route random names in the same way.
func TestRandomFunctionsAndTheirRulesAgree(t *testing.T) {
	needNode(t)
	rounds, seed := 10, uint64(1)
	if n, err := strconv.Atoi(os.Getenv("BUCKET_RELAY_ROUNDS")); err == nil {
		rounds, seed = n, rand.Uint64()
	}
	t.Logf("seed %d", seed)
	r := &functions{Rand: rand.New(rand.NewPCG(seed, seed))}
	for i := range rounds {
		r.odd = i % 2
		filter, nexthop := r.condition(2), r.nexthop()
		var names []string
		for range 300 {
			names = append(names, r.name()+"x"[:r.IntN(2)])
		}
		names = append(names, "a")
		odd := i%2 == 1
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			js, yaml := filepath.Join(dir, "x.js"), filepath.Join(dir, "x.yaml")
			code := "const path = require('path');\nconst table = { a: 1, json: 'x', '.json': 2, 'a.json': 0 };\nlet once = 0;\nconst global = /a/g;\n" +
				"exports.filter = (files) => files.filter((f) => " + filter + ");\nexports.nexthop = (f) => {\n" + nexthop + "};\n"
			mustWrite(t, js, code+"exports.spool = __dirname + '/out'; exports.cron_time = '* * * * * *';\n")
			if err := os.Mkdir(filepath.Join(dir, "out"), 0o700); err != nil {
				t.Fatal(err)
			}
			result, err := Import(t.Context(), []string{js})
			if err != nil {
				t.Fatalf("%v\n%s", err, code)
			}
			if result.Placeholders > 0 {
				if config := string(result.Config); strings.Contains(config, "the translated rules route it") || !odd && !strings.Contains(config, "no file name is routed to a cluster") {
					t.Errorf("not translated:\n%s\n%s", code, result.Config)
				}
				return
			}
			if odd {
				t.Logf("ODD %s", code)
			}
			mustWrite(t, yaml, string(result.Config))
			c, err := config.Load(yaml, func(string) string { return "" }, config.Overrides{})
			if err != nil {
				t.Fatalf("%v\n%s\n%s", err, code, result.Config)
			}
			if failed := config.RunTests(c); failed != nil {
				t.Errorf("%v\n%s\n%s", failed, code, result.Config)
			}
			var want answers
			if err := runProbe(t.Context(), request{File: js, Names: names}, &want); err != nil {
				t.Fatal(err)
			}
			for i, name := range names {
				got := ""
				if targets := config.Explain(c, routing.FileFacts{Name: name})[0].Targets; len(targets) > 0 {
					got = string(targets[0].Cluster)
				}
				if name != "" && got != want.Answers[i].To {
					t.Fatalf("the rules route %q to %q, but the functions route it to %q\n%s\n%s", name, got, want.Answers[i].To, code, result.Config)
				}
			}
		})
	}
}
