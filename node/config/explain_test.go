package config

import (
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
)

// routingYAML is a configuration with three modes and a filter.
const routingYAML = `
network: { static: modes.yaml }
uploaders:
  - spool: out
    name: gateway
    filter: '^[^_]'
    nexthop:
      - { match: '\.json$', cluster: every }
      - { match: '\.log$', cluster: [single, keyed] }
      - { match: '\.lost$', cluster: nowhere }
      - { match: '\.idle$', cluster: drained, priority: high }
  - spool: out2
    nexthop: 'size > 10 ? "every" : nil'
tests:
`

func routedConfig(t *testing.T, tests string) Config {
	t.Helper()
	dir := configDir(t)
	mustWrite(t, dir+"/modes.yaml", `clusters:
  every: [ { id: b, address: h, port: 1 }, { id: a, address: h, port: 2 } ]
  single: { mode: one, collectors: [ { id: s1, address: h, port: 3 }, { id: s2, address: h, port: 4, state: draining } ] }
  keyed:
    mode: key
    key: '^([^-]*)-'
    collectors: [ { id: k1, address: h, port: 5 }, { id: k2, address: h, port: 6 }, { id: k3, address: h, port: 7 } ]
  drained: [ { id: d, address: h, port: 8, state: draining } ]
`)
	return mustLoad(t, dir, routingYAML+tests)
}

func TestExplainShowsRuleAndCollectors(t *testing.T) {
	c := routedConfig(t, "")
	for name, want := range map[string]string{
		"a.json": "a.json in gateway: routed by rule 1 (match '\\.json$')\n  every (all): a, b: each inbox gets a copy",
		"a.lost": "a.lost in gateway: routed by rule 3 (match '\\.lost$')\n  nowhere: unknown cluster, so the file waits",
		"a.idle": "a.idle in gateway: routed by rule 4 (match '\\.idle$'), with high priority\n  drained: no inbox accepts new files, so the file waits",
		"a.txt":  "a.txt in gateway: not sent: no rule matches the name",
		"_a.log": "_a.log in gateway: not sent: the filter '^[^_]' does not match the name",
		"a.tmp":  "a.tmp in gateway: not sent: the suffix .tmp marks an unfinished upload",
		"a.PART": "the suffix .part marks an unfinished upload",
		"_a.tmp": "_a.tmp in gateway: not sent: the filter '^[^_]' does not match the name",
		".a":     "not sent: is hidden",
		"a/b":    "contains a slash",
	} {
		routes := Explain(c, routing.FileFacts{Name: name, Outbox: "gateway"})
		if len(routes) != 1 || !strings.Contains(routes[0].String(), want) {
			t.Errorf("%s: got %v, want %q", name, routes, want)
		}
	}
}

func TestFinalNamesAreRoutedLikeOthers(t *testing.T) {
	c := routedConfig(t, "")
	c.Uploaders[0].FinalNames = regexp.MustCompile(`\.json~$`)
	c.Uploaders[0].Nexthop, _ = routing.ParseRules(`"every"`)
	for name, stays := range map[string]bool{"a.json~": false, "a.log~": true} {
		if r := Explain(c, routing.FileFacts{Name: name, Outbox: "gateway"})[0]; (r.Reason != "") != stays {
			t.Errorf("%s: %s", name, r)
		}
	}
}

func TestRunTestsAcceptsBothResultsForATemporaryName(t *testing.T) {
	c := routedConfig(t, "  - { name: a.json.tmp, outbox: gateway, cluster: null }\n  - { name: b.PART, outbox: gateway, cluster: every }\n")
	c.Uploaders[0].Nexthop, _ = routing.ParseRules(`"every"`)
	if ps := RunTests(c); ps != nil {
		t.Error(ps)
	}
}

func TestExplainOrdersCollectorsByRoutingKey(t *testing.T) {
	c := routedConfig(t, "")
	first := func(name string) RouteChoice {
		return Explain(c, routing.FileFacts{Name: name, Outbox: "gateway"})[0].Targets[1]
	}
	a, b := first("device7-1.log"), first("device7-2.log")
	if a.Key != "device7" || a.Mode != fsm.ModeKey || len(a.Collectors) != 3 {
		t.Errorf("choice = %+v", a)
	}
	if diff := cmp.Diff(a, b); diff != "" {
		t.Errorf("files with the same routing key have different collectors (-first +second):\n%s", diff)
	}
}

func TestExplainCoversEveryOutboxByDefault(t *testing.T) {
	c := routedConfig(t, "")
	if routes := Explain(c, routing.FileFacts{Name: "a.json", Size: 11}); len(routes) != 2 || len(routes[1].Targets) != 1 {
		t.Errorf("got %v", routes)
	}
	if routes := Explain(c, routing.FileFacts{Name: "a.json", Outbox: "nope"}); routes != nil {
		t.Errorf("got %v", routes)
	}
}

func TestRunTestsNamesTheLineOfEachFailure(t *testing.T) {
	c := routedConfig(t, `
  - { name: a.json, outbox: gateway, cluster: every }
  - { name: a.json, outbox: gateway, cluster: single }
  - { name: a.log, outbox: gateway, cluster: [keyed, single] }
  - { name: b, outbox: out2, size: 11, cluster: every }
  - { name: b, outbox: out2, cluster: every }
  - { name: _x, outbox: gateway, cluster: null }
  - { name: a.json, outbox: gateway, cluster: null }
`)
	var got []string
	for _, p := range RunTests(c) {
		got = append(got, strings.TrimPrefix(p.String(), c.File))
	}
	want := []string{
		`:17:5: test failed: "a.json" goes to every (rule 1 (match '\.json$')), expected single; correct the rules or the test`,
		`:20:5: test failed: "b" goes to no cluster (the expression returns no cluster), expected every; correct the rules or the test`,
		`:22:5: test failed: "a.json" goes to every (rule 1 (match '\.json$')), expected no cluster; correct the rules or the test`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("RunTests (-want +got):\n%s", diff)
	}
}
