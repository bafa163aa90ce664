package copydir

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// simulatedTimes is a directory whose change times are the modification times, which a test can set to the simulated time.
type simulatedTimes struct{ disk.Dir }

func withSimulatedTime(st disk.Stat, err error) (disk.Stat, error) {
	st.CTime = st.MTime
	return st, err
}

func (d simulatedTimes) Unwrap() disk.Dir         { return d.Dir }
func (d simulatedTimes) Self() (disk.Stat, error) { return withSimulatedTime(d.Dir.Self()) }
func (d simulatedTimes) Stat(name string) (disk.Stat, error) {
	return withSimulatedTime(d.Dir.Stat(name))
}

// FileSystem reports a disk, although the rig's directories are usually on tmpfs.
func (d simulatedTimes) FileSystem() (disk.FileSystem, error) {
	return disk.FileSystem{Kind: disk.Local, Name: "local"}, nil
}

func (d simulatedTimes) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return simulatedTimes{sub}, err
}

func (d simulatedTimes) Open(name string) (disk.File, error) {
	f, err := d.Dir.Open(name)
	return simulatedFile{f}, err
}

type simulatedFile struct{ disk.File }

func (f simulatedFile) Opened() disk.Stat {
	st, _ := withSimulatedTime(f.File.Opened(), nil)
	return st
}

func (r *rig) useSimulatedTimes() {
	r.openSource = func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		return simulatedTimes{d}, err
	}
}

// stampDir gives a directory the simulated time.
func (r *rig) stampDir(name string) { r.must(os.Chtimes(r.path(name), time.Now(), time.Now())) }

func (r *rig) deleteData(name string) {
	r.must(os.RemoveAll(r.path(name)))
	r.stampDir(filepath.Dir(name))
}

// startWithRun leaves run/a in the queues, run/b and run/c in the backlog, and the marker withheld.
func (r *rig) startWithRun() {
	r.useSimulatedTimes()
	r.write("other/DONE=", "run/DONE=", "run/a.part=1")
	r.startWithMarkers(1)
	for _, target := range r.targets {
		r.want(target, "other/DONE=")
	}
	r.write("run/a=1")
	r.scan()
	r.write("run/b=2", "run/c=3")
	r.deleteData("run/a.part")
	r.scan()
}

func (r *rig) wantIncomplete(markers int) {
	r.t.Helper()
	r.wantStatus("incomplete markers", func(s Status) bool {
		n := 0
		for why, count := range s.Waiting {
			if why.Code == codeMarkerIncomplete && why.Remedy != "" {
				n += count.N
			}
		}
		return n == markers
	})
}

func TestMarkerOfAMovedRunIsMissed(t *testing.T) {
	for name, notice := range map[string]func(*rig){"read": func(*rig) {}, "pass": (*rig).scan, "restart": (*rig).start} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.startWithRun()
				p := r.NewCheckpoint()
				r.settle()
				away := filepath.Join(r.src, ".away")
				r.must(os.Rename(r.path("run"), away))
				notice(r)
				r.want(first, "run/a=1")
				if name != "restart" && p.State().Lost != 3 {
					r.t.Errorf("the checkpoint has %+v", p.State())
				}
				r.closeCheckpoint(p)
				r.cutPower(nil)
				r.want(first)
				r.wantReason("run/DONE", "deleted")
				r.wantStatus("three missed files", func(s Status) bool { return s.Missed.N == 3 && s.Account.ToGo.Files == 0 })

				r.must(os.Rename(away, r.path("run")))
				r.scan()
				r.want(first, "run/b=2", "run/c=3", "run/DONE=")
				r.scan()
				r.wantStatus("no report", func(s Status) bool { return s.Missed.N == 0 })
			})
		})
	}
}

func TestMarkerWithoutItsDataIsReportedUntilAnOperatorActs(t *testing.T) {
	for name, c := range map[string]struct {
		act  func(*rig)
		want []string
	}{
		"restore": {func(r *rig) { r.write("run/b=2") }, []string{"run/b=2", "run/DONE="}},
		"touch":   {func(r *rig) { r.write("run/DONE=") }, []string{"run/DONE="}},
		"delete":  {func(r *rig) { r.deleteData("run") }, nil},
		"exclude": {func(r *rig) {
			adjust := r.adjust
			r.adjust = func(c *Config) { adjust(c); c.Intake.Ignore = regexp.MustCompile("run/b") }
			r.start()
		}, []string{"run/DONE="}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.startWithRun()
				r.deleteData("run/b")
				r.want(first, "run/a=1", "run/c=3")
				r.must(r.call(r.t.Context(), func() error { return r.pipeline.absences.forget([]ledger.Sum{ledger.SumOf("run/b")}) }))
				r.cutPower(nil)
				r.want(first)
				r.wantIncomplete(1)
				r.wantReason("run/DONE", "because run/b was deleted")
				before := r.NewCheckpoint()
				r.wantPassed(before, true)
				r.closeCheckpoint(before)

				lost := before.State().Lost
				c.act(r)
				after := r.NewCheckpoint()
				r.settle()
				r.want(first, c.want...)
				r.wantIncomplete(0)
				r.wantPassed(after, true)
				if lost != 1 || (after.State().Lost > 0) != (c.want == nil) {
					r.t.Errorf("the checkpoints have lost %d and %d files", lost, after.State().Lost)
				}
			})
		})
	}
}

func TestMarkerThatIsMissedBeforeACheckpointCountsOnlyInTheStatus(t *testing.T) {
	run(t, func(r *rig) {
		r.startWithRun()
		r.deleteData("run/b")
		r.want(first, "run/a=1", "run/c=3")
		r.deleteData("run")
		r.must(r.AwaitStep(r.t.Context()))
		p := r.NewCheckpoint()
		r.wantPassed(p, true)
		r.wantStatus("two missed files", func(s Status) bool { return s.Missed.N == 2 })
		if lost := p.State().Lost; lost != 0 {
			r.t.Errorf("the checkpoint has lost %d files", lost)
		}
	})
}

func TestMarkerReachesOnlyTheInboxThatHasItsData(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.startWithRun()
		for range 2 { // the last file stays in the queue
			r.take(second)
			r.settle()
		}
		r.deleteData("run/b")
		r.scan()
		r.want(first, "run/a=1", "run/c=3")
		r.wantIncomplete(1)
		if got := r.take(second); len(got) != 1 {
			r.t.Fatalf("got %q", got)
		}
		r.settle()
		r.want(second, "run/DONE=")
		r.want(first)
	})
}

func TestMarkerFollowsARunThatVanishesAfterItWasCopied(t *testing.T) {
	run(t, func(r *rig) {
		r.write("stays=", "run/a=1", "run/DONE=")
		r.startWithMarkers(100)
		r.deleteData("run")
		r.start()
		r.want(first, "stays=", "run/a=1", "run/DONE=")
	})
}

func TestMarkerIsMissedIfItsRunVanishesBeforeItsDataIsRecorded(t *testing.T) {
	run(t, func(r *rig) {
		r.write("stays=", "run/a=1", "run/DONE=")
		f, err := os.OpenFile(r.path("run/a"), os.O_WRONLY, 0)
		r.must(err)
		r.startWithMarkers(100)
		r.deleteData("run")
		r.must(f.Close())
		r.start()
		r.want(first, "stays=")
		r.wantStatus("a missed marker", func(s Status) bool { return s.Missed.N == 1 && s.Missed.Sample == "run/DONE" })
	})
}

func TestFileThatVanishesBeforeTheMarkerIsWrittenWasTemporary(t *testing.T) {
	for name, isNoticed := range map[string]bool{"noticed earlier": true, "noticed later": false} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.useSimulatedTimes()
				r.write("run/a=1")
				r.startWithMarkers(1)
				r.write("run/scratch=2", "run/work/scratch=3")
				r.scan()
				r.deleteData("run/scratch")
				r.deleteData("run/work")
				if isNoticed {
					r.scan()
				}
				r.write("run/DONE=")
				r.stampDir("run")
				r.scan()
				r.wantNext(first, "run/a=1")
				r.want(first, "run/DONE=")
			})
		})
	}
}

func TestTemporaryFileStaysHarmlessWhenItsRunIsMoved(t *testing.T) {
	run(t, func(r *rig) {
		r.useSimulatedTimes()
		r.write("stays=", "run/a=1")
		r.startWithMarkers(2)
		r.write("run/scratch=2")
		r.scan()
		r.deleteData("run/scratch")
		r.write("run/DONE=")
		r.stampDir("run")
		r.scan()
		q, items := r.dequeue(first)
		stays := slices.IndexFunc(items, func(it outbox.Item) bool { return it.Name == "stays" })
		_, err := q.Finish(r.t.Context(), items[stays:stays+1])
		r.must(err)
		r.settle()
		r.wantReason("run/DONE", "until an inbox has run/a")
		r.deleteData("run")
		r.start()
		r.want(first, "run/a=1", "run/DONE=")
	})
}

// A tree forgets a missed file after a day, but a marker can stay in the backlog for longer.
func TestTreeRemembersTheMissedDataOfAMarker(t *testing.T) {
	run(t, func(r *rig) {
		r.useSimulatedTimes()
		r.write("other=0")
		r.startWithMarkers(1)
		withMarkers := r.adjust
		r.adjust = func(c *Config) {
			withMarkers(c)
			withTree(c)
		}
		r.start()
		for _, target := range r.targets {
			r.accept(target, spool.AcceptsTree)
		}
		r.write("run/a=1", "run/b=2", "run/DONE=") // other fills the buffer
		written := time.Now().Add(-2 * missedTime)
		r.must(os.Chtimes(r.path("run/DONE"), written, written)) // before the deletion, which is backdated below
		r.scan()
		r.deleteData("run/b")
		r.scan()
		r.must(r.call(r.t.Context(), func() error { // a simulated day of marker scans would take a minute
			r.ledger.Backdate(ledger.SumOf("run/b"), time.Now().Add(-missedTime-time.Hour))
			return r.ledger.Commit()
		}))
		r.scan()
		r.want(first, "other=0", "run/a=1")
		r.wantIncomplete(1)
	})
}

func TestTreeHoldsAMarkerWhoseDataVanishesDuringARefill(t *testing.T) {
	run(t, func(r *rig) {
		pattern, err := spool.ParsePattern("DONE")
		r.must(err)
		r.adjust = func(c *Config) {
			withTree(c)
			c.SendLast = spool.Patterns{pattern}
			c.BufferBytes = minCost
		}
		r.useSimulatedTimes()
		r.write("stays=1", "run/DONE=")
		r.start()
		r.accept(first, spool.AcceptsTree)
		r.SetInbox(first, Inbox{ID: "disk"})
		r.want(first, "stays=1", "run/DONE=")
		r.write("run/a=1")
		r.scan()
		r.write("run/b=2", "run/c=3")
		r.scan()
		r.want(first, "run/a=1", "run/b=2", "run/c=3")
		r.SetInbox(first, Inbox{ID: "new disk"})
		r.settle()
		r.wantNext(first, "stays=1")
		r.deleteData("run")
		r.scan()
		r.want(first, "run/a=1")
	})
}
