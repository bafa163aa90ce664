//go:build shares && linux

package sharetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// longWait is the shortest wait for a file on a share that the setting settle can choose.
const longWait = 10 * time.Second

// options describes a node. An empty path stands for a new local directory.
type options struct {
	source, inbox string
	copies        bool // source is a copied directory, and not an outbox
	// Further settings, in YAML's flow style.
	sourceSettings, inboxSettings string
}

// node sends the files of one directory to its own inbox.
type node struct {
	options
	t   *testing.T
	api *httpapi.Client
}

const nodeConfig = `
name: hub
data_dir: %s/data
http: %s
network: {static: static.yaml}
uploaders:
  - {name: out, %s: %s, nexthop: '"c"', subdirectories: true, settle: 2s, cron_time: '@every 4s', %s}
collectors:
  - {id: in, cluster: c, spool: %s, subdirectories: true, %s}
`

func startNode(t *testing.T, o options) *node {
	t.Helper()
	dir := newDir(t, "/srv")
	o.source = cmp.Or(o.source, newDir(t, dir))
	o.inbox = cmp.Or(o.inbox, newDir(t, dir))
	role := "spool"
	if o.copies {
		role = "copy"
	}
	addr := freeAddr(t)
	put(t, dir, files{
		"relay.yaml":  fmt.Sprintf(nodeConfig, dir, addr, role, o.source, o.sourceSettings, o.inbox, o.inboxSettings),
		"static.yaml": fmt.Sprintf("clusters: {c: [{id: in, address: 127.0.0.1, port: %d}]}", nodetest.FreePort(t)),
	})
	start(t, asAlice(t, "bucket-relay", "start", "--config", dir+"/relay.yaml"))
	api, err := httpapi.NewClient(addr)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			spools, err := api.Spools(context.Background())
			t.Logf("the node's spools: %s, error %v", asJSON(spools), err)
		}
		api.Close()
	})
	await(t, "a ready node", func() (bool, string) {
		status, err := api.Status(t.Context())
		return status.Ready, fmt.Sprint(status.Reason, err)
	})
	n := &node{options: o, t: t, api: api}
	// A node does not delay its start for a slow directory.
	n.awaitOutbox("an open outbox", func(s httpapi.Spool) bool { return s.State == "" && s.Disk != nil })
	return n
}

// awaitOutbox waits until the status of the node's source meets a condition.
func (n *node) awaitOutbox(what string, check func(httpapi.Spool) bool) {
	n.t.Helper()
	await(n.t, what, func() (bool, string) {
		all, err := n.api.Spools(n.t.Context())
		if err != nil {
			return false, err.Error()
		}
		i := slices.IndexFunc(all.Spools, func(s httpapi.Spool) bool { return s.Name == "out" })
		return i >= 0 && check(all.Spools[i]), asJSON(all)
	})
}

// awaitInUse waits until the node has found that another client has a file open.
func (n *node) awaitInUse() {
	n.t.Helper()
	n.awaitOutbox("a file in use", func(s httpapi.Spool) bool {
		return slices.ContainsFunc(s.Waiting, func(w httpapi.Waiting) bool { return strings.Contains(w.Reason, "in use") })
	})
}

// alarms returns the problems that need an operator.
func (n *node) alarms() []httpapi.ListedProblem {
	n.t.Helper()
	list, err := n.api.Problems(n.t.Context())
	must(n.t, err)
	return slices.DeleteFunc(list.Problems, func(p httpapi.ListedProblem) bool { return !p.Severity.IsAlarm() })
}

// awaitDelivered waits until the node has nothing left to send, no alarm, and exactly these files in its inbox.
func (n *node) awaitDelivered(want files) {
	n.t.Helper()
	awaitFiles(n.t, n.inbox, want)
	n.awaitOutbox("an empty queue", func(s httpapi.Spool) bool { return s.Queued+s.InFlight+s.Dead == 0 })
	await(n.t, "the end of all alarms", func() (bool, string) {
		alarms := n.alarms()
		return len(alarms) == 0, asJSON(alarms)
	})
	awaitFiles(n.t, n.inbox, want) // no duplicate has followed
}

func (n *node) pause() {
	n.t.Helper()
	_, err := n.api.Pause(n.t.Context(), httpapi.PauseChange{Kind: "outbox", Name: "out"})
	must(n.t, err)
}

func (n *node) resume() {
	n.t.Helper()
	must(n.t, n.api.Resume(n.t.Context(), "outbox", "out"))
}

// awaitQueued waits until a paused node has claimed a number of files.
func (n *node) awaitQueued(count int) {
	n.t.Helper()
	n.awaitOutbox("the queued files", func(s httpapi.Spool) bool { return len(s.Targets) == 1 && s.Targets[0].Queued == count })
}

func asJSON[T any](value T) string {
	text, err := json.Marshal(value)
	if err != nil {
		return fmt.Sprint(value, err)
	}
	return string(text)
}

func freeAddr(t *testing.T) string { return fmt.Sprint("127.0.0.1:", nodetest.FreePort(t)) }
