package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// RouteTest is one expectation of a configuration about its own rules.
type RouteTest struct {
	Name   string            // of the file
	Size   int64             // of the file, in bytes; 0 unless given
	Outbox string            // name or path of the uploader; may be empty when there is one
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
				if n != nil && n.Type() != ast.NullType { // null wants none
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
			k.problem("", "write { name: a.json, cluster: NAME }", "the test lacks name")
		}
		if !k.given("cluster") {
			k.problem("", "write { name: a.json, cluster: NAME }; cluster: null is a file that stays", "the test lacks cluster")
		}
		switch {
		case len(c.Uploaders) == 0:
			k.problem("", "write uploaders:, or remove the test", "there is no outbox for the test to be about")
		case t.Outbox == "" && len(c.Uploaders) > 1:
			k.problem("", "write outbox: NAME, the name or the spool of an uploader", "the test does not say which of %d outboxes", len(c.Uploaders))
		case t.Outbox != "" && c.outbox(t.Outbox) < 0:
			k.problem("outbox", "write the name or the spool of an uploader", "there is no outbox %s", quote(t.Outbox))
		}
	}
}

// outbox finds an uploader by name or path, or by "" the only one. It returns
// -1 when there is none.
func (c Config) outbox(name string) int {
	if name == "" && len(c.Uploaders) == 1 {
		return 0
	}
	path, _ := c.path(filepath.Dir(c.File), name) // what is no path names no outbox
	return slices.IndexFunc(c.Uploaders, func(u Uploader) bool { return name != "" && (u.Name == name || u.Spool == path) })
}

// Route is what becomes of one file in one outbox, by the configuration alone:
// no file is looked at and nobody is asked whether a collector is alive.
type Route struct {
	Name   string `json:"name"`   // of the file
	Outbox string `json:"outbox"` // name of the uploader
	// Rule says which rule decided; empty when none did.
	Rule string `json:"rule,omitempty"`
	// Reason says why the file stays where it is; empty when it goes.
	Reason  string        `json:"reason,omitempty"`
	Targets []RouteChoice `json:"targets"` // one for each cluster, in the order of the rule
}

// RouteChoice is a cluster that a file goes to and who there is to get it.
type RouteChoice struct {
	Cluster fsm.ClusterName `json:"cluster"`
	Mode    fsm.Mode        `json:"mode,omitempty"` // empty when the cluster is unknown
	Key     string          `json:"key,omitempty"`  // mode key: what the name is hashed by
	// Collectors that take new files, sorted by id; in mode key the one that is
	// preferred comes first.
	Collectors []fsm.CollectorID `json:"collectors"`
	// Note says in words what that means.
	Note string `json:"note"`
}

// Explain says what becomes of a file, in the outbox that f names by name or
// path, or, where it names none, in each outbox in the order of the
// configuration. An unknown outbox gives nothing.
func Explain(c Config, f routing.FileFacts) []Route {
	var routes []Route
	for _, u := range c.Uploaders {
		if f.Outbox == "" || f.Outbox == u.Name || f.Outbox == u.Spool {
			routes = append(routes, explain(c.Table, u, routing.FileFacts{Name: f.Name, Size: f.Size, Outbox: u.Name}))
		}
	}
	return routes
}

func explain(t fsm.Table, u Uploader, f routing.FileFacts) Route {
	if why := awaitsRename(u, f.Name); why != "" {
		return Route{Name: f.Name, Outbox: u.Name, Reason: why}
	}
	return explainWhole(t, u, f)
}

// explainWhole says what becomes of a file that is surely whole, whatever its name.
func explainWhole(t fsm.Table, u Uploader, f routing.FileFacts) Route {
	r := Route{Name: f.Name, Outbox: u.Name, Reason: notTaken(u, f.Name)}
	if r.Reason != "" {
		return r
	}
	d := u.Nexthop.Route(f)
	r.Rule, r.Reason = d.Rule, d.Reason
	for _, name := range d.Clusters {
		r.Targets = append(r.Targets, choice(t, name, f))
	}
	return r
}

// notTaken says why an outbox leaves a name alone before any rule is asked.
func notTaken(u Uploader, name string) string {
	if intake.Ignores(u.Ignore, name, false) {
		return intake.Ignored
	}
	if err := checkName(u, name); err != nil {
		return err.Error()
	}
	if u.Filter != nil && !u.Filter.MatchString(name) {
		return fmt.Sprintf("the filter '%s' does not match the name", u.Filter)
	}
	if dir := routing.TempDir(name, u.Filter, u.FinalNames); dir != "" && u.Ready != string(intake.DoneFile) {
		return fmt.Sprintf("the directory %s has a temporary name, so its files wait until it is renamed; final_names allows the name", quote(dir))
	}
	return ""
}

// checkName refuses a name that an outbox does not take.
func checkName(u Uploader, name string) error {
	if u.Subdirectories {
		return spool.CheckPath(name)
	}
	return spool.CheckName(name)
}

// awaitsRename says why an outbox waits for another name when a file was written
// there under this one, or "".
func awaitsRename(u Uploader, name string) string {
	if u.Ready == string(intake.DoneFile) || checkName(u, name) != nil || intake.Ignores(u.Ignore, name, false) ||
		!routing.AwaitsRename(name, u.Filter, u.FinalNames) {
		return ""
	}
	return fmt.Sprintf("names that end in %s are those of unfinished uploads, and wait to be renamed unless the file was renamed in; "+
		"final_names allows them", spool.UnfinishedEnding(name))
}

// choice says who of a cluster gets a file.
func choice(t fsm.Table, name fsm.ClusterName, f routing.FileFacts) RouteChoice {
	c := RouteChoice{Cluster: name}
	cl, ok := t.Clusters[name]
	if !ok {
		c.Note = "the cluster is unknown: the file waits"
		if t.Index == 0 { // the table of a network, which is not asked
			c.Note = "the network knows who collects for it"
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
		c.Note = "no collector takes new files: the file waits"
		return c
	}
	switch c.Mode {
	case fsm.ModeAll:
		c.Note = "a copy to each of them"
	case fsm.ModeOne:
		c.Note = "to one of them, the least busy"
	case fsm.ModeKey:
		c.Key = routing.KeyOf(cl, f.Name)
		slices.SortStableFunc(c.Collectors, routing.Prefer(c.Key))
		c.Note = fmt.Sprintf("to the first of them that is there, by key %s", quote(c.Key))
	}
	return c
}

// String gives the route in words, one line for the rule and one for each
// cluster.
func (r Route) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s in %s", r.Name, r.Outbox)
	switch {
	case r.Reason != "" && r.Rule != "":
		fmt.Fprintf(&b, ": stays, by %s: %s", r.Rule, r.Reason)
	case r.Reason != "":
		fmt.Fprintf(&b, ": stays: %s", r.Reason)
	default:
		fmt.Fprintf(&b, ": goes by %s", r.Rule)
	}
	for _, t := range r.Targets {
		fmt.Fprintf(&b, "\n  %s", t)
	}
	return b.String()
}

// String gives the cluster and its collectors in one line.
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

// RunTests checks the expectations that a configuration has about its own
// rules and returns a problem for each that does not hold, nil when all do. The
// configuration must be valid.
func RunTests(c Config) Problems {
	var ps Problems
	for i, test := range c.Tests {
		u := c.outbox(test.Outbox)
		if u < 0 {
			continue // Validate has said so
		}
		r := Explain(c, routing.FileFacts{Name: test.Name, Size: test.Size, Outbox: c.Uploaders[u].Name})[0]
		got, want := r.clusters(), sortedNames(test.Want)
		renamedIn := explainWhole(c.Table, c.Uploaders[u], routing.FileFacts{Name: test.Name, Size: test.Size, Outbox: c.Uploaders[u].Name})
		if slices.Equal(got, want) || slices.Equal(renamedIn.clusters(), want) {
			continue // a file with the name of an unfinished upload does either
		}
		why := cmp.Or(r.Rule, "no rule")
		if r.Reason != "" {
			why = r.Reason
		}
		ps.add(c.at(fmt.Sprintf("tests[%d]", i)), "mend the rules or the test",
			"test failed: %s goes to %s (%s), want %s", quote(test.Name), nameList(got), why, nameList(test.Want))
	}
	return ps
}

// clusters are those that the file goes to, sorted, each once.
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

// nameList gives the names in words.
func nameList(names []fsm.ClusterName) string {
	if len(names) == 0 {
		return "no cluster"
	}
	words := make([]string, len(names))
	for i, n := range names {
		words[i] = string(n)
	}
	return strings.Join(words, ", ")
}
