package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
)

// RouteTest is an entry of the tests section: the expected clusters for one file.
type RouteTest struct {
	Name   string            // file name
	Size   int64             // file size in bytes; the default is 0
	Outbox string            // name or path of the uploader; optional if there is only one
	Want   []fsm.ClusterName // in any order; empty means the file is left where it is
}

func (f fileReader) tests(n ast.Node, path string) {
	f.list(n, path, func(n ast.Node, path string) {
		var t RouteTest
		isMapping := f.mapping(n, path,
			field{"name", f.text(&t.Name)},
			field{"size", f.size(&t.Size)},
			field{"outbox", f.text(&t.Outbox)},
			field{"cluster", func(n ast.Node, path string) {
				if n != nil && n.Type() != ast.NullType { // null means no cluster
					f.clusterNames(&t.Want)(n, path)
				}
			}},
		)
		if isMapping {
			f.c.Tests = append(f.c.Tests, t)
		}
	})
}

func (c Config) checkTests(ps *Problems) {
	for i, t := range c.Tests {
		k := c.checker(ps, fmt.Sprintf("tests[%d]", i))
		if !k.given("name") {
			k.problem("", "use the form { name: a.json, cluster: NAME }", "name is missing from the test")
		}
		if !k.given("cluster") {
			k.problem("", "set it to the expected cluster, or to null if the file should stay in the outbox", "cluster is missing from the test")
		}
		switch {
		case len(c.Uploaders) == 0:
			k.problem("", "add an uploader or remove the test", "the test needs an outbox, but no uploaders are configured")
		case t.Outbox == "" && len(c.Uploaders) > 1:
			k.problem("", "set it to the name or spool path of an uploader", "outbox is missing from the test, and there are %d outboxes", len(c.Uploaders))
		case t.Outbox != "" && c.outbox(t.Outbox) < 0:
			k.problem("outbox", "use the name or spool path of an uploader", "unknown outbox %s", quote(t.Outbox))
		}
	}
}

// outbox returns the index of the uploader with a name or path, or -1. An empty name selects the
// only uploader of the file.
func (c Config) outbox(name string) int {
	othersAreManaged := len(c.Uploaders) > 1 && c.Uploaders[1].Managed
	if name == "" && (len(c.Uploaders) == 1 || othersAreManaged) {
		return 0
	}
	path, _ := c.path(filepath.Dir(c.File), name) // an invalid path matches no outbox
	return slices.IndexFunc(c.Uploaders, func(u Uploader) bool { return name != "" && (u.Name == name || u.Dir() == path) })
}

// RunTests runs the tests section against the routing rules. It returns a problem for each failing
// test, or nil if all pass. The configuration must be valid.
func RunTests(c Config) Problems {
	var ps Problems
	for i, test := range c.Tests {
		u := c.outbox(test.Outbox)
		if u < 0 {
			continue // Load has reported the unknown outbox
		}
		r := Explain(c, routing.FileFacts{Name: test.Name, Size: test.Size, Outbox: c.Uploaders[u].Name})[0]
		got := r.clusters()
		want := sortedNames(test.Want)
		renamedIn := explain(c.Table, c.Uploaders[u], routing.FileFacts{Name: test.Name, Size: test.Size, Outbox: c.Uploaders[u].Name}, true)
		if slices.Equal(got, want) || slices.Equal(renamedIn.clusters(), want) {
			// A file whose name suggests an unfinished upload waits if it was written in place, and
			// is sent if it was renamed into the outbox. A test may expect either.
			continue
		}
		reason := cmp.Or(r.Rule, "no rule")
		if r.Reason != "" {
			reason = r.Reason
		}
		ps.add(c.At(fmt.Sprintf("tests[%d]", i)), "correct the rules or the test",
			"test failed: %s goes to %s (%s), expected %s", quote(test.Name), nameList(got), reason, nameList(test.Want))
	}
	return ps
}

// clusters returns the target clusters, sorted and without duplicates.
func (r Route) clusters() []fsm.ClusterName {
	var names []fsm.ClusterName
	for _, t := range r.Targets {
		names = append(names, t.Cluster)
	}
	return sortedNames(names)
}

func sortedNames(names []fsm.ClusterName) []fsm.ClusterName {
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// nameList formats cluster names for a message.
func nameList(names []fsm.ClusterName) string {
	if len(names) == 0 {
		return "no cluster"
	}
	parts := make([]string, len(names))
	for i, n := range names {
		parts[i] = string(n)
	}
	return strings.Join(parts, ", ")
}
