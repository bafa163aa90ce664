package copydir

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const busyPeriod = 200 * time.Millisecond

func withEvents(c *Config) { c.Intake.Watch, c.Intake.Poller = true, simnet.Poll }

func (r *rig) appendTo(name, text string) {
	f, err := os.OpenFile(r.path(name), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	r.must(err)
	_, err = f.WriteString(text)
	r.must(errors.Join(err, f.Close()))
}

// produce calls change once in each period, and returns what the first target has received meanwhile.
func (r *rig) produce(duration, period time.Duration, change func(n int)) (got []string) {
	for n := range int(duration / period) {
		change(n)
		synctest.Sleep(period)
		got = append(got, r.take(first)...)
	}
	return got
}

func TestSmallChangingFileIsAtMostTwentySecondsBehind(t *testing.T) {
	for _, period := range []time.Duration{busyPeriod, 500 * time.Millisecond, time.Second, 5 * time.Second} {
		t.Run(period.String(), func(t *testing.T) {
			run(t, func(r *rig) {
				r.adjust = withEvents
				r.start()
				r.SetInbox(first, Inbox{ID: "replaces"})
				received, versions, steps := 0, 0, int(3*time.Minute/period)
				for n := range steps {
					for _, file := range r.produce(period, period, func(int) { r.write(fmt.Sprintf("rates=%04d", n)) }) {
						received, _ = strconv.Atoi(strings.TrimPrefix(file, "rates="))
						versions++
					}
					if age := time.Duration(n+1-received) * period; age > 20*time.Second {
						r.t.Fatalf("the inbox is %v behind", age)
					}
				}
				if versions > 21 {
					r.t.Errorf("%d versions within three minutes", versions)
				}
				r.settle()
				if received != steps-1 {
					r.want(first, fmt.Sprintf("rates=%04d", steps-1))
				}
			})
		})
	}
}

func TestLargeGrowingFileIsSentRarely(t *testing.T) {
	for _, period := range []time.Duration{500 * time.Millisecond, 3 * time.Second} {
		t.Run(period.String(), func(t *testing.T) {
			run(t, func(r *rig) {
				r.adjust = withEvents
				r.start()
				if period < time.Second { // the file never settles
					r.SetInbox(first, Inbox{ID: "replaces"})
				}
				r.appendTo("log", strings.Repeat("x", 1<<20))
				got := r.produce(150*time.Second, period, func(int) { r.appendTo("log", "x") })
				if len(got) < 2 || len(got) > 4 {
					r.t.Errorf("%d versions of 1 MiB within 150 s", len(got))
				}
				time.Sleep(intake.MaxInterval)
				r.want(first, "log="+strings.Repeat("x", 1<<20+int(150*time.Second/period)))
			})
		})
	}
}

func TestInboxThatKeepsFilesGetsOnlyTheFinishedExport(t *testing.T) {
	for _, targets := range [][]string{{first}, {first, second}} {
		t.Run(fmt.Sprint(targets), func(t *testing.T) {
			run(t, func(r *rig) {
				r.targets = targets
				r.adjust = withEvents
				r.start()
				r.SetInbox(second, Inbox{ID: "replaces"})
				r.appendTo("orders", "")
				flush := r.NewSettledCheckpoint()
				defer flush.Close()
				if got := r.produce(25*time.Second, busyPeriod, func(int) { r.appendTo("orders", "x") }); len(got) > 0 {
					r.t.Errorf("got %q", got)
				}
				r.wantStatus("an unsettled file", func(s Status) bool { return s.Waiting[intake.Unsettled].Sample == "orders" })
				if len(targets) > 1 && len(r.take(second)) == 0 {
					r.t.Error("the inbox that replaces files has no version yet")
				}
				r.settle()
				r.want(first, "orders="+strings.Repeat("x", 125))
			})
		})
	}
}

func TestDeclinedVersionFollowsIfItIsTheLast(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.adjust = withEvents
		r.start()
		r.SetInbox(first, Inbox{ID: "replaces"})
		var last []string
		for n := 0; n < 100 && len(last) == 0; n++ {
			last = r.produce(busyPeriod, busyPeriod, func(int) { r.appendTo("log", "x") })
		}
		r.want(second)
		r.settle()
		r.want(second, last[0])
		r.want(first)
	})
}

func TestCheckpointTakesTheNextVersionOfABusyFile(t *testing.T) {
	for name, adjust := range map[string]func(*Config){"events": withEvents, "scans": func(*Config) {}} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.adjust = adjust
				r.start()
				grow := func(int) { r.appendTo("log", "x") }
				r.appendTo("log", strings.Repeat("x", 1<<20))
				for range 2 {
					p := r.NewCheckpoint()
					got := r.produce(8*time.Second, busyPeriod, grow)
					if s := p.State(); len(got) != 1 || s.Barrier == nil || !s.Barrier.IsPassed() {
						r.t.Fatalf("%d versions; %+v", len(got), s)
					}
					if got := r.produce(20*time.Second, busyPeriod, grow); len(got) > 0 {
						r.t.Fatalf("a checkpoint that is reached has caused %d versions", len(got))
					}
					r.closeCheckpoint(p)
				}
			})
		})
	}
}

func TestBusyFileArrivesAlthoughItChangesDuringEachSync(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"appended": func(r *rig) { r.appendTo("log", "x") },
		"renamed": func(r *rig) {
			r.write(".next=" + time.Now().String())
			r.must(os.Rename(r.path(".next"), r.path("log")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.adjust = withEvents
				r.openOutbox = func(path string) (disk.Dir, error) {
					d, err := r.faults.Open(path)
					return slowDisk{d}, err
				}
				r.start()
				r.SetInbox(first, Inbox{ID: "replaces"})
				if got := r.produce(20*time.Second, busyPeriod, func(int) { change(r) }); len(got) == 0 {
					r.t.Errorf("no version has arrived: %+v", r.Status())
				}
			})
		})
	}
}

// slowDisk is an outbox's disk on which a busy original changes before its copy is created.
type slowDisk struct{ disk.Dir }

func (d slowDisk) Unwrap() disk.Dir { return d.Dir }

func (d slowDisk) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if name == stateName || name == stageName {
		return slowDisk{sub}, err
	}
	return sub, err
}

func (d slowDisk) Create(name string, mode os.FileMode) (disk.File, error) {
	if strings.HasSuffix(d.Path(), stageName) {
		time.Sleep(busyPeriod + time.Millisecond)
	}
	return d.Dir.Create(name, mode)
}

func TestBusyFileIsNotTornByAChangeThatKeepsItsStamp(t *testing.T) {
	run(t, func(r *rig) {
		r.useSimulatedTimes()
		r.adjust = withEvents
		r.start()
		r.SetInbox(first, Inbox{ID: "replaces"})
		version := func(letter int) string { return "f=" + strings.Repeat(string(rune('a'+letter%26)), bufferSize+1) }
		reads := 0
		r.onRead.Store(new(func(string) error {
			if reads++; reads == 1 {
				st, err := os.Stat(r.path("f"))
				r.must(err)
				r.write("f=" + strings.Repeat("Z", bufferSize+1))
				r.must(os.Chtimes(r.path("f"), st.ModTime(), st.ModTime()))
			}
			return nil
		}))
		got := r.produce(20*time.Second, busyPeriod, func(n int) { r.write(version(n)) })
		if len(got) != 1 || strings.Trim(got[0][2:], got[0][2:3]) != "" {
			r.t.Errorf("want one whole version, got %.10q", got)
		}
	})
}

func TestUnfinishedFileIsNotTakenAsChanging(t *testing.T) {
	for name, prepare := range map[string]func(*rig, *Config){
		"longer settle time": func(_ *rig, c *Config) { c.Intake.Settle = 2 * time.Second },
		"quiet":              func(_ *rig, c *Config) { c.Intake.Ready = intake.Quiet },
		"no lease":           func(r *rig, _ *Config) { r.openSource = disktest.WithoutLeases },
		"Windows":            func(r *rig, _ *Config) { r.openSource = disktest.NewNTFS(disk.Open).Open },
		"second writer": func(r *rig, _ *Config) {
			f, err := os.Create(r.path("log"))
			r.must(err)
			r.t.Cleanup(func() { _ = f.Close() })
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.adjust = func(c *Config) { withEvents(c); prepare(r, c) }
				r.start()
				p := r.NewCheckpoint()
				defer p.Close()
				if got := r.produce(30*time.Second, busyPeriod, func(int) { r.appendTo("log", "x") }); len(got) > 0 {
					r.t.Errorf("got %q", got)
				}
			})
		})
	}
}

func TestFileThatIsOpenedAgainAfterALongWriteMustSettle(t *testing.T) {
	run(t, func(r *rig) {
		r.adjust = withEvents
		r.start()
		r.SetInbox(first, Inbox{ID: "replaces"})
		r.produce(2*time.Second, busyPeriod, func(int) { r.appendTo("f", "a") })
		f, err := os.OpenFile(r.path("f"), os.O_WRONLY|os.O_APPEND, 0)
		r.must(err)
		r.produce(15*time.Second, 500*time.Millisecond, func(int) { _, _ = f.WriteString("b") })
		r.must(f.Close())
		time.Sleep(busyPeriod)
		got := r.produce(3*busyPeriod, busyPeriod, func(int) { r.appendTo("f", "c") })
		if r.settle(); len(got) > 0 {
			r.t.Errorf("got %q", got)
		}
		r.want(first, "f="+strings.Repeat("a", 10)+strings.Repeat("b", 30)+"ccc")
	})
}

func TestReadOfALargeFileEndsSoonAfterAChange(t *testing.T) {
	run(t, func(r *rig) {
		r.write("large=")
		r.must(os.Truncate(r.path("large"), 3*batchBytes))
		reads := 0
		r.onRead.Store(new(func(string) error {
			if reads++; reads == 1 {
				r.must(os.Truncate(r.path("large"), 4*batchBytes))
				r.must(os.Remove(r.path("large")))
			}
			return nil
		}))
		if r.start(); reads != batchBytes/bufferSize {
			r.t.Errorf("%d reads", reads)
		}
	})
}

// The kernel reports a write error to only one sync, so the last sync of such a copy succeeds.
func TestLargeCopyIsRepeatedAfterAnEarlySyncHasFailed(t *testing.T) {
	run(t, func(r *rig) {
		r.write("large=")
		r.must(os.Truncate(r.path("large"), batchBytes+1))
		var copies, syncs atomic.Int64
		r.faults.FailWhen(func(op disktest.Op) error {
			switch {
			case !strings.HasPrefix(op.Name, largePrefix):
			case op.Kind == "create":
				copies.Add(1)
			case op.Kind == "sync" && copies.Load() == 1:
				if isFirst := syncs.Add(1) == 1; isFirst {
					return syscall.EIO
				}
			}
			return nil
		})
		r.start()
		time.Sleep(time.Minute)
		r.scan()
		if _, items := r.dequeue(first); len(items) != 1 || copies.Load() != 2 {
			r.t.Errorf("%d files are queued after %d copies", len(items), copies.Load())
		}
	})
}

func TestOutboxLeavesABusyFileInPlace(t *testing.T) {
	run(t, func(r *rig) {
		d, err := disk.Open(r.src)
		r.must(err)
		finder := intake.New(intake.Config{}.Defaults(), d, slog.New(slog.DiscardHandler))
		defer func() { r.must(errors.Join(finder.Close(), d.Close())) }()
		finder.Rescan()
		for range 100 {
			r.appendTo("log", "x")
			if ready, _, err := finder.Find(r.t.Context(), 10, r.currentRoutes().Admit); len(ready) > 0 || err != nil {
				r.t.Fatalf("found %v: %v", ready, err)
			}
			time.Sleep(busyPeriod)
		}
	})
}
