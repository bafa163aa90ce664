package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// wantSteps traces a name through the member's API. Each step is given as "NODE STEP NAME", in any order.
func (r *resident) wantSteps(name string, want ...string) httpapi.Trace {
	r.world.t.Helper()
	found, err := r.adminClient().Trace(r.world.t.Context(), name, false)
	r.world.must(err)
	var got []string
	for _, s := range found.Steps {
		got = append(got, s.Node+" "+s.Step+" "+s.Name)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		r.world.t.Errorf("%s: got the steps %q, want %q; %+v", name, got, want, found.Nodes)
	}
	return found
}

// sendTreeTo makes the node send its whole outbox to one cluster, and lets its inbox accept subdirectories.
func (r *resident) sendTreeTo(cluster string) {
	r.stop()
	path := filepath.Join(r.dir, "relay.yaml")
	settings, err := os.ReadFile(path)
	r.world.must(err)
	nodetest.MustWrite(r.world.t, path, strings.NewReplacer(
		`nexthop: 'split(name, ".")[0]'`, fmt.Sprintf(`subdirectories: true, nexthop: '"%s"'`, cluster),
		"spool: in", "spool: in, subdirectories: true").Replace(string(settings)))
	r.start()
	r.world.awaitOK(r)
}

func (r *resident) put(name string) {
	path := filepath.Join(r.dir, "out", name)
	r.world.must(os.MkdirAll(filepath.Dir(path), 0o750))
	nodetest.MustWrite(r.world.t, path, name)
	time.Sleep(time.Minute)
}

func TestReceiverTracesByInboxPathAndBaseName(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "b")
		b := w.members[0]
		b.sendTreeTo("a")
		a := w.addSite("a")
		a.sendTreeTo("b")
		a.put("july/report.csv")
		a.put("july/old-report.csv")
		stepsOf := func(name string) []string {
			return []string{"a taken " + name, "a delivered " + name, "b received " + name, "b unread " + name}
		}
		inbox := filepath.ToSlash(filepath.Join(b.dir, "in"))
		b.wantSteps("report.csv", stepsOf("july/report.csv")...)
		b.wantSteps(inbox + "/report.csv")

		b.put("july/report.csv") // goes to another cluster
		b.wantSteps(inbox+"/july/report.csv", stepsOf("july/report.csv")...)

		a.put("report.csv")
		b.wantSteps("report.csv", stepsOf("report.csv")...)
	})
}

func TestTraceQueriesTheOnlySite(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "b")
		b, a := w.members[0], w.addSite("a")
		a.put(".env")
		b.wantSteps(".env", "a "+httpapi.StepNotTaken+" .env")
		found := b.wantSteps("missing")
		if len(found.Sites) != 1 || slices.ContainsFunc(found.Nodes, func(n httpapi.TracedNode) bool { return n.Error != "" }) {
			t.Errorf("got %+v, want the responses of both nodes and the site's report", found)
		}
		w.addSite("c")
		found = b.wantSteps(".env") // with several sites, a trace spares their links
		if !slices.ContainsFunc(found.Nodes, func(n httpapi.TracedNode) bool { return strings.Contains(n.Error, "`--site a`") }) {
			t.Errorf("no node says how to query the site: %+v", found.Nodes)
		}
	})
}
