package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

func (r *resident) awaitRecordQuestion() {
	r.world.t.Helper()
	r.awaitOutbox("the question about the record", func(s httpapi.Spool) bool {
		return s.Status == httpapi.StatusStuck && strings.Contains(s.Remedy, "--skip-existing")
	})
}

// copiedForAYear returns a hub whose copied directory out has needs_record, and has delivered the file old. The directory
// next has the file new.
func copiedForAYear(t *testing.T) (w *world, hub, shop *resident) {
	w, hub = copyingHub(t, "")
	shop = w.addShop("shop", "")
	mustDrop(t, hub.dir, "old", "1")
	shop.awaitCopy("old", "1")
	hub.restartEdited("copy: out,", "copy: out, needs_record: true,")
	w.must(os.Mkdir(filepath.Join(hub.dir, "next"), 0o750))
	nodetest.MustWrite(t, filepath.Join(hub.dir, "next", "new"), "2")
	return w, hub, shop
}

func TestEditedPathIsCopiedAndThenNeedsItsOwnRecord(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*resident, string, string){"reload": (*resident).reloadEdited, "restart": (*resident).restartEdited} {
		simnet.Run(t, name, func(t *testing.T) {
			w, hub, shop := copiedForAYear(t)
			edit(hub, "copy: out,", "copy: next,")
			shop.awaitCopy("new", "2")

			record := filepath.Join(hub.config().Uploaders[0].Spool, copydir.LogPath)
			hub.stop()
			w.must(os.Remove(record))
			hub.start()
			hub.awaitRecordQuestion()
		})
	}
}

func TestMovedDirectoryKeepsItsRecord(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*resident, string, string){"reload": (*resident).reloadEdited, "restart": (*resident).restartEdited} {
		simnet.Run(t, name, func(t *testing.T) {
			w, hub, shop := copiedForAYear(t)
			time.Sleep(2 * time.Minute) // the record learns that the queue is empty
			shop.wantNoRepeat("old", func() {
				w.must(os.Rename(filepath.Join(hub.dir, "out"), filepath.Join(hub.dir, "moved")))
				nodetest.MustWrite(t, filepath.Join(hub.dir, "moved", "meanwhile"), "3")
				edit(hub, "copy: out,", "copy: moved,")
				shop.awaitCopy("meanwhile", "3")
			})
			w.awaitOK(hub)
		})
	}
}

func TestEditedPathWaitsIfThePreviousRecordIsLost(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub, _ := copiedForAYear(t)
		hub.stop()
		w.must(os.RemoveAll(filepath.Join(hub.dir, "data", "copies")))
		hub.restartEdited("copy: out,", "copy: next,")
		hub.awaitRecordQuestion()
	})
}

// addJoinedCopier adds a site that starts on an empty data directory, with the settings of join --copy.
func (w *world) addJoinedCopier(token, settings string) *resident {
	return w.add("lab", token, `
name: lab
data_dir: data
network: { token_file: secret, tunnel: true, servers: [ "https://hub:10088" ] }
uploaders: [ { copy: out, nexthop: '"hub"', needs_record: true`+settings+` } ]`)
}

func TestOnlyTheFirstDeviceOfASiteStartsWithoutARecord(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub, token := w.members[0], w.siteToken("lab")
		hub.stop()
		lab := w.addJoinedCopier(token, ", send_existing: true")
		mustDrop(t, lab.dir, "one", "1")
		lab.awaitOutbox("the wait for a member", func(s httpapi.Spool) bool {
			return strings.Contains(s.Reason+s.Remedy, "the node asks again")
		})
		lab.stop() // it is still the first start
		hub.start()
		lab.start()
		hub.awaitCopy("one", "1")

		first := lab.id.Get().NodeID
		hub.wantNoRepeat("one", func() {
			lab.stopAndWipe()
			if got := hub.call("DELETE /v1/sites/" + first + "?force=true"); !strings.HasPrefix(got, "20") {
				t.Fatal(got)
			}
			lab.start()
		})
		lab.awaitRecordQuestion()
	})
}

func TestAnyMemberKnowsTheEarlierDeviceOfASite(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub", "n2", "n3")
		hub := w.members[0]
		lab := w.addJoinedCopier(w.siteToken("lab"), ", send_existing: true")
		mustDrop(t, lab.dir, "one", "1")
		hub.awaitCopy("one", "1")

		hub.wantNoRepeat("one", func() {
			lab.stopAndWipe()
			lab.editSettings("https://hub:10088", "https://n2:10088")
			lab.start()
		})
		lab.awaitRecordQuestion()
	})
}

func TestFirstDeviceWaitsWithoutTheAnswerOfJoin(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		lab := w.addJoinedCopier(w.siteToken("lab"), "")
		time.Sleep(time.Minute)
		lab.awaitRecordQuestion()
	})
}
