package systemtest

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This file has the parts of an archive that are about workers: a pool that is moving files, and a hub whose site is a
// worker.

var archivedPool = map[string]int{
	"out-dispatcher/.relay/moved/*":    1,
	"out-dispatcher/.relay/queues/*/*": releasedPoolFiles,
	"in-donor/*.txt":                   1,
	"in-donor/.relay/stage/*":          1, // withdrawn
	"in-donor/.relay/reserved/*":       1,
	"in-taker/.relay/each/served":      1,
	"out-taker/.relay/queues/*/*":      1,
}

var archivedPoolTexts = map[string][]string{
	"data-dispatcher/history/*": {`"moved"`},
	"data-donor/history/*":      {`"withdrawn"`},
	releasedTagsFile:            {`\n*pooled`},
	"data-foreman/sites.json":   {`"work"`, `"clusters"`},
	"data-foreman/table.json":   {`worker`},
}

const releasedPoolFiles = 20

// releasedPool is the pool in the archive. The dispatcher has delivered all files to the donor, which has no consumer.
// Some have moved to the taker and have succeeded there, but their outputs wait for the last machine, which has never
// run. Further files were withdrawn, and had not reached the taker when all machines crashed.
type releasedPool struct {
	*chain
	dispatcher, donor, taker, last *machine
}

// newReleasedPool configures the dispatcher and the donor. The run log is part of the archive.
func newReleasedPool(w *world) *releasedPool {
	p := &releasedPool{chain: &chain{world: w, shared: true, runLog: filepath.Join(w.mkdir("taken-pooled"), "runs")}}
	w.cluster("pooled", "mode: one", "failover_after: never")
	p.dispatcher = p.add(w.node("dispatcher", w.outbox("dispatcher", "pooled")), nil)
	p.donor = p.addWorker("donor")
	return p
}

func (p *releasedPool) addWorker(name string) *machine {
	return p.add(p.node(name, p.inbox(name, "pooled", asWorker), p.outbox(name, "results")), p.dispatcher)
}

// addRest configures the other machines.
func (p *releasedPool) addRest() {
	p.taker = p.addWorker("taker")
	p.last = p.add(p.node("last", p.inbox("last", "results")), p.taker)
}

func makeReleasedPool(w *world) {
	p, bin := newReleasedPool(w), previousBinary(w.t)
	w.writeFile(p.runLog, "")
	p.dispatcher.bin, p.donor.bin = bin, bin
	p.bootNodes(p.donor, p.dispatcher)
	p.dispatcher.awaitReceipts(p.produce(releasedPoolFiles))
	p.dispatcher.stop()

	p.addRest()
	p.taker.bin, p.taker.eachBin = bin, bin
	var uploads atomic.Int64
	proxy := newFaultProxy(w.t, p.taker.in, func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		isUpload := r.Method == http.MethodPut || r.Method == http.MethodPost
		if isUpload && uploads.Add(1) > 1 {
			<-f.repaired // the taker never gets this upload
			return
		}
		f.proxy.ServeHTTP(w, r)
	})
	p.boot(p.taker)
	p.bootNodes(p.dispatcher)
	nodetest.Within(w.t, waitLimit, "a complete move and an incomplete one", func() (bool, string) {
		reserved := listFiles(w.t, filepath.Join(p.donor.in.dir, ".relay", "reserved"))
		outputs := p.taker.out.claimed()
		return uploads.Load() > 1 && len(reserved) > 0 && len(outputs) > 0, fmt.Sprint(uploads.Load(), reserved, outputs)
	})
	p.dispatcher.awaitMatch("trace "+p.runs()[0].name, "moved")
	p.dispatcher.crash()
	p.donor.stop() // writes the history
	p.taker.stopConsumer()
	p.taker.stop()
	proxy.repair()
}

// openReleasedPool unpacks the pool.
func openReleasedPool(t *testing.T, rel release) *releasedPool {
	p := newReleasedPool(newWorld(t))
	p.addRest()
	unpackReleased(t, rel, p.dir)
	p.restoreTags()
	p.made = releasedPoolFiles
	return p
}

// The sender finds the moved files at the taker and the withdrawn files at the donor, so no job is lost or repeated.
func TestReleasedPoolIsContinued(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.10.0", func(t *testing.T, rel release) {
		p := openReleasedPool(t, rel)
		p.boot(p.last, p.donor, p.taker)
		p.boot(p.dispatcher)
		p.check()
		p.donor.in.checkStage()
		if runs := p.runs(); len(runs) != 2*p.made {
			t.Errorf("%d runs for %d files on two machines: %v", len(runs), p.made, runs)
		}
	})
}

// A consumer that reads in place may still remove the name of a file that has moved away.
func TestReleasedNameOfAMovedFileStaysReserved(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.10.0", func(t *testing.T, rel release) {
		p := openReleasedPool(t, rel)
		end := time.Now().Add(time.Hour).Unix()
		mustRunScript(t, p.donor.in.dir, fmt.Sprintf(`cd .relay/reserved; for f in *; do mv "$f" "%d.${f#*.}"; done`, end))
		p.bootNodes(p.donor)
		moved := p.runs()[0].name
		if status, _, body := p.donor.in.request(http.MethodPut, moved, nil, storedBody(moved)); status != http.StatusCreated {
			t.Fatalf("%d %s", status, body)
		}
		if slices.Contains(inboxNames(t, p.donor.in), moved) {
			t.Errorf("a new file has got the name %s", moved)
		}
	})
}

// releasedForeman configures the member in the archive whose site "crew" is a worker.
func (w *world) releasedForeman() *node {
	hub := w.member("foreman", w.netInbox("foreman", "goods"))
	withKey(filepath.Join(w.mkdir(releasedHubDir), "foreman.key"), hub)
	return hub
}

func makeReleasedCrew(w *world) {
	hub := w.releasedForeman()
	w.networkKey(filepath.Join(releasedHubDir, "foreman.key"))
	hub.bin = previousBinary(w.t)
	hub.startReady()
	token := hub.invitedToken("crew", "--collect", "orders,worker", "--send", "goods", "--expires", "3650d")
	in, out := w.netInbox("crew", "orders", asWorker), w.outbox("crew", "goods")
	site := w.site("crew", token, []*node{hub}, in, out)
	site.bin = hub.bin
	site.startReady()
	each := startProcess(w.t, filepath.Join(w.dir, "crew-each.log"), hub.bin, nil, "each", in.dir, "--out", out.dir, "--", "cat")
	site.mustRequest(http.MethodPost, "/v1/pause", `{"kind":"outbox","name":"crew"}`)
	w.store(out, "held")
	hub.awaitSite("crew", "a worker", hasWork)
	hub.awaitMatch("sites --json", `"held"`)
	hub.stop()
	site.stop()
	each.kill()
	mustRunScript(w.t, w.dir, "rm -r in-crew out-crew")
}

// hasWork reports whether a site has a worker, and has stated where its output goes.
func hasWork(s httpapi.Site) bool {
	isWorker := slices.ContainsFunc(s.Spools, func(in httpapi.Spool) bool { return in.Work != nil })
	return isWorker && slices.ContainsFunc(s.Spools, func(out httpapi.Spool) bool { return len(out.Clusters) > 0 })
}

func TestReleasedHubKnowsItsWorker(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.10.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		hub := w.releasedForeman()
		w.renewTimes(filepath.Join(hub.dataDir(), "sites.json"))
		hub.startReady()
		hub.awaitSite("crew", "a worker", hasWork)
		if !rel.isBefore("0.12.0") {
			hub.awaitMatch("sites --json", `"held"`)
		}
		if out, _ := hub.mustChange("sites", "set", "crew", "--collect", "orders,no-worker"); !strings.Contains(out, "worker") {
			t.Errorf("the site's grant has lost the option:\n%s", out)
		}
	})
}
