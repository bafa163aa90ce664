package routing

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func mustRules(t *testing.T, text string) Rules {
	t.Helper()
	r, err := ParseRules(text)
	if err != nil {
		t.Fatalf("ParseRules(%q): %v", text, err)
	}
	return r
}

func TestFirstMatchingRuleWins(t *testing.T) {
	rules, err := NewRules(
		Rule{Match: regexp.MustCompile(`\.json$`), Clusters: []fsm.ClusterName{"c1", "c2", "c1"}},
		Rule{Match: regexp.MustCompile(`^a`), Clusters: []fsm.ClusterName{"c3"}},
	)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]Decision{
		"a.json": {Clusters: []fsm.ClusterName{"c1", "c2"}, Rule: `rule 1 (match '\.json$')`},
		"a.log":  {Clusters: []fsm.ClusterName{"c3"}, Rule: `rule 2 (match '^a')`},
		"b.log":  {Reason: "no rule matches the name"},
	} {
		if diff := cmp.Diff(want, rules.Route(FileFacts{Name: name})); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
	if diff := cmp.Diff([]fsm.ClusterName{"c1", "c2", "c3"}, rules.Clusters()); diff != "" {
		t.Errorf("Clusters (-want +got):\n%s", diff)
	}
}

func TestZeroRulesRouteNoFile(t *testing.T) {
	if d := (Rules{}).Route(FileFacts{Name: "a"}); d.Reason == "" || d.Clusters != nil {
		t.Errorf("Route = %+v, want a reason", d)
	}
}

func TestNewRulesRejectsIncompleteRulesAndInvalidNames(t *testing.T) {
	all := regexp.MustCompile("")
	for _, r := range []Rule{
		{Clusters: []fsm.ClusterName{"c"}}, {Match: all}, {Match: all, Clusters: []fsm.ClusterName{"a/b"}},
	} {
		if _, err := NewRules(r); err == nil {
			t.Errorf("NewRules(%v) succeeded, want an error", r)
		}
	}
}

func TestExpressionResults(t *testing.T) {
	file := FileFacts{Name: "log_2026.tar.GZ", Size: 5000, Outbox: "gateway"}
	for text, want := range map[string]string{
		`name endsWith ".json" ? "cluster1" : "cluster2"`: "cluster2",
		`ext`: "", // ".GZ" is not a valid cluster name
		`lower(ext) == ".gz" ? ["a", "b", "a"] : nil`:                            "a,b",
		`size > 4096 ? "big" : "small"`:                                          "big",
		`name in ["` + strings.Repeat(`customer", "`, 4000) + `"] ? "a" : "big"`: "big",
		`outbox == "gateway" && name matches "^log" ? "logs" : nil`:              "logs",
		`split(name, "_")[0]`:                                                    "log",
		`{".GZ": "zips", ".log": "logs"}[ext]`:                                   "zips",
		`concat(["all"], size > 1 ? ["big"] : [])`:                               "all,big",
		`name in ["x", "y"] ? "few" : nil`:                                       "",
		`"to-" + trimPrefix(ext, ".")`:                                           "to-GZ",
		`ext == ".GZ" ? ["one"] : "two"`:                                         "one",
		`nil`:                                                                    "",
		`[]`:                                                                     "",
		`""`:                                                                     "",
		`["a", 1]`:                                                               "",
		`name[100:200]`:                                                          "",
		`split(name, "-")[7]`:                                                    "", // out of range
		`int(name) > 1 ? "a" : "b"`:                                              "", // not a number
		`size % (size - 5000) > 0 ? "a" : "b"`:                                   "", // divided by zero
	} {
		d := mustRules(t, text).Route(file)
		if got := joinNames(d.Clusters); got != want {
			t.Errorf("%s returned %s (%s), want %q", text, got, d.Reason, want)
		}
		if (d.Reason == "") != (len(d.Clusters) > 0) || strings.Contains(d.Reason, "\n") {
			t.Errorf("%s returned %d clusters and the reason %q", text, len(d.Clusters), d.Reason)
		}
	}
}

// If accepted, these expressions would run too long, exhaust memory or not return a cluster.
func TestUnboundedAndInvalidExpressionsAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		`let a = name + name; let b = a + a; b`:      "let",
		`map(1..1000000, # * 2)[0] > 1 ? "a" : "b"`:  "not available",
		`len(1..1000000) > 1 ? "a" : "b"`:            "not available",
		`repeat(name, 1000000)`:                      "function repeat",
		`replace(replace(name, "", name), "", name)`: "function replace",
		`join(split(name, ""), name)`:                "function join",
		`any(["a"], # == name) ? "a" : "b"`:          "not available",
		`string(now())`:                              "not available",
		`name; "a"`:                                  "not available",
		`nosuch(name)`:                               "unknown name nosuch",
		`cluster1`:                                   "unknown name cluster1",
		`size`:                                       "returns int64",
		`size > 1`:                                   "returns bool",
		`{"a": "b"}`:                                 "returns map",
		`[1, 2]`:                                     "",
		`name +`:                                     "unexpected token",
		`name matches "("`:                           "missing closing",
		`size > "a" ? "x" : "y"`:                     "mismatched types",
		strings.Repeat("(", 70_000):                  "longer than",
		strings.Repeat("(", 4000):                    "unexpected",
		strings.Repeat("!", 4000) + "true ? 'a' : 'b'": "",
		strings.Repeat("[", 4000):                      "unexpected",
		"name\n  == \"a\" ? \"x\" : nosuch":            "line 2",
	} {
		r, err := ParseRules(text)
		switch {
		case want == "": // bounded, so it may be accepted, but Route must not panic
			r.Route(FileFacts{Name: "a"})
		case err == nil:
			t.Errorf("%.60q was accepted, want an error", text)
		case !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n"):
			t.Errorf("%.60q: %v; want %q", text, err, want)
		}
	}
}

func TestRulesAreSafeForConcurrentUse(t *testing.T) {
	rules := mustRules(t, `name matches "^f[0-9]+$" ? ["c" + split(name, "f")[1]] : nil`)
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for range 200 {
				want := fmt.Sprintf("c%d", i)
				if d := rules.Route(FileFacts{Name: fmt.Sprintf("f%d", i)}); joinNames(d.Clusters) != want {
					t.Errorf("got %v, want %s", d, want)
				}
			}
		})
	}
	wg.Wait()
}

func FuzzExpression(f *testing.F) {
	for _, s := range []string{`name endsWith ".json" ? "c1" : "c2"`, `split(name, "_")[size]`, `[ext, outbox]`, `$env`, `name?.x ?? "a"`} {
		f.Add(s, "a_b.json", int64(3))
	}
	f.Fuzz(func(t *testing.T, text, name string, size int64) {
		rules, err := ParseRules(text)
		if err != nil {
			return
		}
		d := rules.Route(FileFacts{Name: name, Size: size})
		if (d.Reason == "") != (len(d.Clusters) > 0) {
			t.Errorf("%q returned %v and the reason %q", text, d.Clusters, d.Reason)
		}
		for _, c := range d.Clusters {
			if err := fsm.CheckIdent(string(c)); err != nil {
				t.Error(err)
			}
		}
	})
}

func joinNames(names []fsm.ClusterName) string {
	var parts []string
	for _, n := range names {
		parts = append(parts, string(n))
	}
	return strings.Join(parts, ",")
}

func TestFirstMatchingRuleDecidesThePriority(t *testing.T) {
	list := []Rule{
		{Match: regexp.MustCompile(`test`), Clusters: []fsm.ClusterName{"c"}},
		{Match: regexp.MustCompile(`^alarm`), Clusters: []fsm.ClusterName{"c"}},
		{Match: regexp.MustCompile(``), Clusters: []fsm.ClusterName{"c"}},
	}
	normal, _ := NewRules(list...)
	list[1].Urgent = true
	rules, _ := NewRules(list...)
	if normal.Urgent() != nil || normal.String() == rules.String() {
		t.Error("rules without a priority must have no Urgent function and a different text")
	}
	for name, want := range map[string]bool{"alarm-1": true, "alarm-test": false, "reading": false} {
		if got := rules.Urgent()(name); got != want || rules.Route(FileFacts{Name: name}).Urgent != want {
			t.Errorf("%s: urgent is %t, want %t", name, got, want)
		}
	}
}
