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
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Route describes how one outbox would route one file. It depends only on the configuration, not on
// the file system or on the liveness of collectors.
type Route struct {
	Name   string `json:"name"`   // file name
	Outbox string `json:"outbox"` // name of the uploader
	// Rule is the rule that matched, or empty if none did.
	Rule string `json:"rule,omitempty"`
	// Priority is "high" if the rule says so, and otherwise empty.
	Priority string `json:"priority,omitempty"`
	// Reason explains why the file stays in the outbox. It is empty if the file is sent.
	Reason  string        `json:"reason,omitempty"`
	Targets []RouteChoice `json:"targets"` // one for each cluster, in the order of the rule
}

// RouteChoice is a target cluster of a file and its candidate collectors.
type RouteChoice struct {
	Cluster fsm.ClusterName `json:"cluster"`
	Mode    fsm.Mode        `json:"mode,omitempty"` // empty when the cluster is unknown
	Key     string          `json:"key,omitempty"`  // the routing key, in mode key
	// Collectors lists the collectors that accept new files. They are sorted by id, or by
	// preference in mode key.
	Collectors []fsm.CollectorID `json:"collectors"`
	// Note explains the choice to an operator.
	Note string `json:"note"`
}

// Explain returns the route of a file in the outbox that f.Outbox selects by name or path. If
// f.Outbox is empty, it returns a route for each outbox, in configuration order. It returns nil for
// an unknown outbox.
func Explain(c Config, f routing.FileFacts) []Route {
	var routes []Route
	for _, u := range c.Uploaders {
		if f.Outbox == "" || f.Outbox == u.Name || f.Outbox == u.Dir() {
			routes = append(routes, explain(c.Table, u, routing.FileFacts{Name: f.Name, Size: f.Size, Outbox: u.Name}, false))
		}
	}
	return routes
}

// explain returns the route of a file. isRenamedIn says that the file is known to be complete, even if its name suggests
// an unfinished upload.
func explain(t fsm.Table, u Uploader, f routing.FileFacts, isRenamedIn bool) Route {
	r := Route{Name: f.Name, Outbox: u.Name, Reason: skipReason(u, intake.Entry{Name: f.Name, IsRenamedIn: isRenamedIn})}
	if r.Reason != "" {
		return r
	}
	d := u.Nexthop.Route(f)
	r.Rule = d.Rule
	r.Reason = d.Reason
	if d.Urgent {
		r.Priority = priorityHigh
	}
	for _, name := range d.Clusters {
		r.Targets = append(r.Targets, choice(t, name, f, u.Ordered))
	}
	return r
}

// skipReason returns why an outbox skips a file before evaluating its rules, or "".
func skipReason(u Uploader, e intake.Entry) string {
	selection := u.Selection()
	why := selection.Judge(e).Reason
	switch why {
	case intake.Filtered:
		return fmt.Sprintf("the filter '%s' does not match the name", u.Filter)
	case intake.AwaitsDirRename:
		return fmt.Sprintf("the directory %s has a temporary name, so its files wait until it is renamed; set final_names to allow the name",
			quote(selection.TemporaryDir(e.Name)))
	case intake.AwaitsRename:
		return fmt.Sprintf("the suffix %s marks an unfinished upload, so a file written in place waits to be renamed; "+
			"set final_names to send such files", spool.IncompleteSuffix(e.Name))
	}
	return why.Text
}

// choice returns the collectors of a cluster that could receive a file.
func choice(t fsm.Table, name fsm.ClusterName, f routing.FileFacts, ordered bool) RouteChoice {
	c := RouteChoice{Cluster: name}
	cl, ok := t.Clusters[name]
	if !ok {
		c.Note = "unknown cluster, so the file waits"
		if t.Index == 0 { // no static table, and Explain does not query the network
			c.Note = "its inboxes are known only to the running network"
		}
		return c
	}
	c.Mode = routing.ModeOf(cl.Mode)
	for _, col := range cl.Collectors {
		if col.State != fsm.StateDraining {
			c.Collectors = append(c.Collectors, col.ID)
		}
	}
	if len(c.Collectors) == 0 {
		c.Note = "no inbox accepts new files, so the file waits"
		return c
	}
	switch c.Mode {
	case fsm.ModeAll:
		c.Note = "each inbox gets a copy"
	case fsm.ModeOne:
		c.Note = "one of these inboxes gets the file"
		if ordered {
			c.Note = "all files of the ordered outbox go to the same one of these inboxes"
		}
	case fsm.ModeKey:
		c.Key = routing.KeyOf(cl, f.Name)
		slices.SortStableFunc(c.Collectors, routing.Prefer(c.Key))
		c.Note = fmt.Sprintf("the first available inbox gets the file (routing key %s)", quote(c.Key))
		if ordered {
			c.Note = fmt.Sprintf("the first inbox gets the file, even while it is unavailable (routing key %s)", quote(c.Key))
		}
	}
	return c
}

// String formats the route with one line for the rule and one for each cluster.
func (r Route) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s in %s", r.Name, r.Outbox)
	switch {
	case r.Reason != "" && r.Rule != "":
		fmt.Fprintf(&b, ": not sent, according to %s: %s", r.Rule, r.Reason)
	case r.Reason != "":
		fmt.Fprintf(&b, ": not sent: %s", r.Reason)
	default:
		fmt.Fprintf(&b, ": routed by %s", r.Rule)
	}
	if r.Priority != "" {
		fmt.Fprintf(&b, ", with %s priority", r.Priority)
	}
	for _, t := range r.Targets {
		fmt.Fprintf(&b, "\n  %s", t)
	}
	return b.String()
}

// String formats the cluster and its collectors on one line.
func (t RouteChoice) String() string {
	if len(t.Collectors) == 0 {
		return fmt.Sprintf("%s: %s", t.Cluster, t.Note)
	}
	ids := make([]string, len(t.Collectors))
	for i, id := range t.Collectors {
		ids[i] = string(id)
	}
	return fmt.Sprintf("%s (%s): %s: %s", t.Cluster, t.Mode, strings.Join(ids, ", "), t.Note)
}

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
			k.problem("", "add an outbox under uploaders or remove the test", "the test needs an outbox, but none is configured")
		case t.Outbox == "" && len(c.Uploaders) > 1:
			k.problem("", "set it to the name or spool path of an outbox", "outbox is missing from the test, and there are %d outboxes", len(c.Uploaders))
		case t.Outbox != "" && c.outbox(t.Outbox) < 0:
			k.problem("outbox", "use the name or spool path of an outbox", "unknown outbox %s", quote(t.Outbox))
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
