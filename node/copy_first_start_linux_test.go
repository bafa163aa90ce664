package node

import (
	"fmt"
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

// pathEdit is a hub whose copied directory out has just delivered four files. The shop's consumer has taken them.
type pathEdit struct {
	*world
	hub, shop *resident
	edit      func(r *resident, old, replacement string)
}

// runPathEdit runs a test with a reload and a restart, each with and without needs_record.
func runPathEdit(t *testing.T, test func(p pathEdit)) {
	t.Parallel()
	for name, edit := range map[string]func(*resident, string, string){"reload": (*resident).reloadEdited, "restart": (*resident).restartEdited} {
		for _, setting := range []string{"needs_record: true", "needs_record: false"} {
			simnet.Run(t, name+" with "+setting, func(t *testing.T) {
				w, hub := copyingHub(t, "")
				hub.reloadEdited("copy: out,", "copy: out, settle: 1s, "+setting+",")
				p := pathEdit{world: w, hub: hub, shop: w.addShop("shop", ""), edit: edit}
				p.write("out", "README", "a", "b")
				nodetest.MustWrite(t, p.path("out/empty"), "")
				p.take("README", "a", "b", "empty")
				test(p)
			})
		}
	}
}

func (p pathEdit) path(name string) string { return filepath.Join(p.hub.dir, name) }

func (p pathEdit) rename(from, to string) { p.must(os.Rename(p.path(from), p.path(to))) }

func (p pathEdit) setPath(from, to string) { p.edit(p.hub, "copy: "+from+",", "copy: "+to+",") }

// write gives the files of each directory another time, so that their stamps differ within one tick of the real clock.
func (p pathEdit) write(dir string, names ...string) {
	p.must(os.MkdirAll(p.path(dir), 0o750))
	for _, name := range names {
		nodetest.MustWrite(p.t, p.path(dir+"/"+name), name)
		p.must(os.Chtimes(p.path(dir+"/"+name), time.Time{}, time.Unix(int64(dir[0]), 0)))
	}
}

// take removes the given files from the shop's inbox, and fails if any other file arrives.
func (p pathEdit) take(names ...string) {
	p.t.Helper()
	for _, name := range names {
		nodetest.Within(p.t, 16*time.Minute, name, func() (bool, string) {
			return os.Remove(filepath.Join(p.shop.dir, "in", name)) == nil, fmt.Sprintf("%+v", p.hub.Spools())
		})
	}
	time.Sleep(5 * time.Second)
	if others, _ := filepath.Glob(filepath.Join(p.shop.dir, "in", "[^.]*")); len(others) > 0 {
		p.t.Fatalf("the inbox has also got %v", others)
	}
}

func TestMovedDirectoryKeepsItsQueuesAndCanMoveBack(t *testing.T) {
	runPathEdit(t, func(p pathEdit) {
		p.shop.stop()
		p.write("out", "queued")
		time.Sleep(20 * time.Second)
		p.must(os.Remove(p.path("out/queued")))
		p.rename("out", "moved")
		p.setPath("out", "moved")
		p.write("moved", "later")
		p.shop.start()
		p.take("queued", "later")

		p.rename("moved", "out")
		p.setPath("moved", "out")
		p.write("out", "last")
		p.take("last")
		p.awaitOK(p.hub)
	})
}

func TestLinkAndRealPathShareTheRecord(t *testing.T) {
	runPathEdit(t, func(p pathEdit) {
		p.must(os.Symlink("out", p.path("link")))
		p.setPath("out", "link")
		p.write("out", "later")
		p.take("later")
		p.setPath("link", "out")
		p.write("out", "last")
		p.take("last")
	})
}

func TestMovedDirectoryFindsAnEarlierRecord(t *testing.T) {
	runPathEdit(t, func(p pathEdit) {
		p.write("next", "other")
		p.setPath("out", "next")
		p.take("other")
		p.rename("out", "moved")
		p.write("moved", "later")
		p.setPath("next", "moved")
		p.take("later")
	})
}

func TestPathAndStagingAreaChangeTogether(t *testing.T) {
	runPathEdit(t, func(p pathEdit) {
		p.write("staging")
		p.rename("out", "moved")
		p.setPath("out", "moved, spool: staging")
		p.write("moved", "later")
		p.take("later")
		p.rename("moved", "third")
		p.setPath("moved, spool: staging", "third")
		p.write("third", "last")
		p.take("last")
	})
}

func TestSimilarDirectorySendsWhatDiffersAndCanChangeBack(t *testing.T) {
	runPathEdit(t, func(p pathEdit) {
		p.write("next", "README", "a", "later")
		nodetest.MustWrite(p.t, p.path("next/b"), "B")
		p.setPath("out", "next")
		p.take("b", "later")
		p.awaitOK(p.hub)
		p.setPath("next", "out")
		p.take("b")
	})
}

func TestCopyOfAnEarlierDirectoryIsSentAfterOtherVersions(t *testing.T) {
	runPathEdit(t, func(p pathEdit) {
		p.write("next")
		nodetest.MustWrite(p.t, p.path("next/a"), "longer")
		p.setPath("out", "next")
		p.take("a")
		p.write("third", "README", "a", "b")
		p.setPath("next", "third")
		p.take("README", "a", "b")
	})
}

func TestCopyOfAnEarlierDirectoryAsks(t *testing.T) {
	runPathEdit(t, func(p pathEdit) {
		p.write("next", "other")
		p.setPath("out", "next")
		p.take("other")
		p.write("third", "README", "a", "b", "later")
		p.setPath("next", "third")
		p.hub.awaitRecordQuestion()
		p.hub.stop()
		p.hub.start()
		p.hub.awaitRecordQuestion()
		p.take()
	})
}

func TestUnrelatedDirectoryStartsDespiteCommonFiles(t *testing.T) {
	runPathEdit(t, func(p pathEdit) {
		p.write("next", "README", "other")
		nodetest.MustWrite(p.t, p.path("next/empty"), "")
		p.setPath("out", "next")
		p.take("README", "other", "empty")
	})
}

func TestEmptyDirectoryStartsAtOnce(t *testing.T) {
	runPathEdit(t, func(p pathEdit) {
		p.write("next")
		p.setPath("out", "next")
		p.awaitOK(p.hub)
		if d := p.hub.verify(httpapi.Wait{}); d.Outcome != httpapi.WaitDelivered {
			p.t.Errorf("got %+v", d)
		}
		p.write("next", "a")
		p.take("a")
	})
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
