package systemtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// plain relays small files from one outbox to one inbox.
var plain = scenario{
	build: func(r *crashRun) { r.pair() },
	wave: func(r *crashRun) {
		r.producer.drop(12) // sent in one batch
		r.awaitDelivered()
	},
}

// oneByOne relays single files to an idle inbox.
var oneByOne = scenario{
	build: plain.build,
	wave: func(r *crashRun) {
		r.producer.drop(1)
		r.awaitDelivered()
	},
}

// pair creates one outbox, one inbox and a node for each. The options apply to the outbox.
func (r *crashRun) pair(options ...string) {
	r.in = r.inbox("c1", "json")
	r.out = r.outbox("out", "json", options...)
	r.up, r.down = r.node("up", r.out), r.node("down", r.in)
}

// sharing relays files that two collectors get.
var sharing = scenario{
	build: func(r *crashRun) {
		r.pair()
		r.alsoTo("c2")
	},
	wave: plain.wave,
}

// alsoTo gives the collecting node another inbox, which gets the same files.
func (r *crashRun) alsoTo(id string, options ...string) {
	in := r.inbox(id, "json", options...)
	r.down.inboxes = append(r.down.inboxes, in)
	r.others = append(r.others, readInbox(r.t, in.dir, takeSome))
}

// halves relays files that are too large for a single write.
var halves = scenario{
	build: func(r *crashRun) { r.pair() },
	wave: func(r *crashRun) {
		r.producer.dropOf(2, 3<<20)
		r.awaitDelivered()
	},
}

// doneFile relays files that the producer marks as complete with a .done file. A lost .done file would
// leave its file in the outbox forever, and an orphaned .done file would stay there too.
var doneFile = scenario{
	build: func(r *crashRun) { r.pair("ready: done-file") },
	wave: func(r *crashRun) {
		for range 5 {
			name, body := r.samples.next()
			r.producer.rename(name, body)
			r.writeFile(filepath.Join(r.out.dir, name+".done"), "")
		}
		r.awaitDelivered()
	},
}

// archiving archives the delivered files. Each file must be archived exactly once.
var archiving = scenario{
	build: func(r *crashRun) {
		r.pair(fmt.Sprintf("after: { archive: %q }", r.mkdir("archive")))
	},
	wave: plain.wave,
	finish: func(r *crashRun) {
		r.awaitDelivered()
		kept := listFiles(r.t, filepath.Join(r.dir, "archive"))
		if len(kept) != r.samples.made() {
			r.t.Errorf("%d files in the archive, want %d", len(kept), r.samples.made())
		}
		for _, name := range kept {
			body, _, err := readWhole(filepath.Join(r.dir, "archive", name))
			if err == nil {
				_, err = identifySample(name, body)
			}
			if err != nil {
				r.t.Errorf("archived %q: %v", name, err)
			}
		}
	},
}

// rebinding uses a cluster of mode one. Files move to the second collector while the first is down,
// and go to both once it is back.
//
// No request may be in flight when the first collector is killed. The collector might have
// published that file without sending the receipt. After failover_after, the uploader would
// correctly send the file to the second collector, and the test would see a duplicate.
var rebinding = scenario{
	build: func(r *crashRun) {
		r.cluster("json", "mode: one", "failover_after: 1s")
		r.pair()
		first := r.inbox("c0", "json")
		r.also = append(r.also, first.dir)
		r.node("first", first).startReady()
	},
	wave: func(r *crashRun) {
		r.awaitDelivered()
		if r.died() {
			return
		}
		first := r.nodes[len(r.nodes)-1]
		first.kill()
		r.producer.drop(10)
		r.awaitDelivered()
		first.restart()
		first.awaitReady()
		r.awaitOr("first collector in use again", func() (bool, string) {
			r.producer.drop(1)
			r.awaitDelivered()
			if r.died() {
				return true, ""
			}
			state := r.up.targetState("c0")
			return state == "ok", state
		})
	},
}

// targetState returns the state and reason that the node's outboxes report for a collector.
func (n *node) targetState(collector string) string {
	status, body := httpGet(n.w.t.Context(), n.admin+"/v1/spools")
	var response struct {
		Spools []struct {
			Targets []struct{ Collector, State, Reason string }
		}
	}
	if err := json.Unmarshal([]byte(body), &response); err != nil {
		return fmt.Sprintf("%d %s", status, body)
	}
	for _, s := range response.Spools {
		for _, t := range s.Targets {
			if t.Collector == collector {
				return strings.TrimSpace(t.State + " " + t.Reason)
			}
		}
	}
	return "no such target"
}

// rewriting changes files after a failed delivery attempt, so they are finally sent under a new ID.
var rewriting = scenario{
	build: func(r *crashRun) { r.pair() },
	wave: func(r *crashRun) {
		r.awaitDelivered()
		if r.died() {
			return
		}
		r.down.kill()
		r.producer.drop(7)
		r.awaitOr("files claimed and offered", func() (bool, string) {
			claimed, state := r.out.claimed(), r.up.targetState("c1")
			return len(claimed) == 7 && strings.HasPrefix(state, "backoff"), fmt.Sprintf("%d claimed, c1 %s", len(claimed), state)
		})
		r.out.touchClaims()
		r.down.restart()
		r.down.awaitReady()
		r.awaitDelivered()
	},
}

// The constant limited is a collector setting that limits the file size. A collector with that
// setting permanently rejects a file of tooLarge bytes.
const (
	tooLarge = 2000
	limited  = "max_file_size: 1000"
)

// refusing sends files that the collector rejects permanently. At the end, they are retried without
// the size limit.
var refusing = scenario{
	build: func(r *crashRun) {
		r.pair()
		r.in.options = []string{limited}
	},
	wave: func(r *crashRun) {
		r.producer.dropOf(3, 400)
		r.producer.dropOf(2, tooLarge)
		r.awaitOr("files delivered or dead", func() (bool, string) {
			waiting, claimed := r.out.waiting(), r.out.claimed()
			return len(waiting)+len(claimed) == 0, fmt.Sprintf("%q waiting, %q claimed", waiting, claimed)
		})
	},
	finish: func(r *crashRun) {
		made := r.samples.made()
		nodetest.Within(r.t, waitLimit, "two of five files dead, the others published", func() (bool, string) {
			seen, dead := r.reader.seen(), len(r.listDead())
			return seen+dead == made && dead*5 == made*2, fmt.Sprintf("%d published, %d dead of %d", seen, dead, made)
		})
		r.removeLimits()
		r.retryAll()
	},
}

// retrying sends files that one of three collectors accepts and two reject. It then removes the
// size limits and retries the dead letters one at a time.
var retrying = scenario{
	build: func(r *crashRun) {
		r.pair()
		for _, id := range []string{"c2", "c3"} {
			r.alsoTo(id, limited)
		}
	},
	prepare: func(r *crashRun) {
		r.producer.dropOf(8, tooLarge)
		nodetest.Within(r.t, waitLimit, "8 dead files", func() (bool, string) {
			dead, claimed := r.listDead(), r.out.claimed()
			return len(dead) == 8 && len(claimed) == 0, fmt.Sprintf("%q, claimed %q", dead, claimed)
		})
		r.removeLimits()
	},
	wave: func(r *crashRun) {
		dead := r.listDead()
		if len(dead) == 0 {
			return
		}
		r.retry(dead[0])
		r.awaitOr("retried file delivered", func() (bool, string) {
			left, claimed := r.listDead(), r.out.claimed()
			return len(left) < len(dead) && len(claimed) == 0, fmt.Sprintf("dead %q, claimed %q", left, claimed)
		})
	},
	finish: func(r *crashRun) { r.retryAll() },
}

// removeLimits restarts the collecting node without size limits.
func (r *crashRun) removeLimits() {
	r.down.stop()
	for _, in := range r.down.inboxes {
		in.options = nil
	}
	r.down.startReady()
}

// retryAll retries dead letters until none is left.
func (r *crashRun) retryAll() {
	nodetest.Within(r.t, waitLimit, "no dead files", func() (bool, string) {
		dead := r.listDead()
		for _, id := range dead {
			r.retry(id)
		}
		return len(dead) == 0, fmt.Sprintf("dead %q", dead)
	})
}

// listDead returns the distinct IDs of the dead letters. A file that several collectors rejected
// has the same ID for each.
func (r *crashRun) listDead() (ids []string) {
	status, body := httpGet(r.t.Context(), r.up.admin+"/v1/dead")
	var response struct {
		Dead []struct{ ID, Code, Reason string }
	}
	if err := json.Unmarshal([]byte(body), &response); err != nil {
		return []string{fmt.Sprintf("%d %s", status, body)}
	}
	for _, d := range response.Dead {
		if d.Code != "too-large" || d.Reason == "" {
			r.t.Errorf("dead file %s has code %q and reason %q", d.ID, d.Code, d.Reason)
		}
		if !slices.Contains(ids, d.ID) {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// retry retries one dead letter. The node may reach its crash point before it responds.
func (r *crashRun) retry(id string) {
	r.t.Helper()
	req, err := http.NewRequestWithContext(r.t.Context(), http.MethodPost, r.up.admin+"/v1/dead/"+id+"/retry", nil)
	if err != nil {
		r.t.Fatal(err)
	}
	resp, err := harnessClient.Do(req)
	if err != nil {
		return
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode >= 300 {
		r.t.Errorf("retry of %s: %s", id, resp.Status)
	}
}

// cutting relays large files over a connection that breaks in the middle.
var cutting = scenario{
	build: func(r *crashRun) {
		r.pair()
		r.cutProxy = newCutProxy(r.t, r.in.port)
		r.in.listed.port = r.cutProxy.port
	},
	wave: func(r *crashRun) {
		r.cutProxy.cutAfter(2 << 20)
		r.producer.dropOf(1, 3<<20)
		r.awaitDelivered()
	},
}

// recovering kills the collector while it publishes a group of files, and again while it recovers
// that group.
var recovering = scenario{
	build: func(r *crashRun) { r.pair() },
	wave: func(r *crashRun) {
		r.down.stop()
		r.producer.drop(60)
		r.down.restart("BUCKET_RELAY_CRASH=S6.published-some:1")
		if !r.down.awaitEnd(waitLimit).Exited() {
			r.down.restart(r.crashEnv(r.down)...)
		}
		nodetest.Within(r.t, waitLimit, "collector ready or dead", func() (bool, string) {
			status, body := httpGet(r.t.Context(), r.down.admin+"/readyz")
			return r.died() || status == http.StatusOK, fmt.Sprintf("%d %s", status, body)
		})
		r.awaitDelivered()
	},
}
