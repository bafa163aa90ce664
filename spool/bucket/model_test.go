//go:build unix

package bucket

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// model is a Maker with a journal on a disk that can fail. It records the accepted entries.
type model struct {
	t        *testing.T
	rt       *rapid.T
	cfg      Config
	disk     *disktest.Disk
	m        *Maker
	n        int
	accepted []string
}

func (w *model) open() {
	w.disk.Revive()
	var err error
	if w.m, err = Open(w.cfg); err != nil {
		w.rt.Fatal(err)
	}
}

func (w *model) put(rt *rapid.T) {
	w.n++
	entry := fmt.Sprintf("entry %d", w.n)
	err := w.m.Put([]byte(entry))
	if err == nil {
		w.accepted = append(w.accepted, entry)
		return
	}
	if !errors.Is(err, ErrFull) && !errors.Is(err, errDisk) {
		rt.Fatal(err)
	}
}

// After any sequence of faults, restarts and kills, every accepted entry appears exactly once.
func TestEachEntryIsWrittenOnceUnderRandomFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// rapid would ask a *testing.T for its deadline, which is not available inside a synctest
		// bubble. The wrapper hides the type.
		rapid.Check(struct{ testing.TB }{t}, func(rt *rapid.T) {
			dir := disktest.MemDir(t)
			w := &model{t: t, rt: rt, disk: disktest.New(t)}
			w.cfg = Config{Dir: dir, Unit: time.Second, MaxPending: 1000, open: w.disk.Open}
			w.open()
			defer func() { _ = w.m.Close() }()
			kinds := []string{"create .whole", "create .journal", "write .whole", "write .journal", "sync", "rename .whole", "dirsync", "remove"}
			rt.Repeat(map[string]func(*rapid.T){
				"put":  w.put,
				"more": func(rt *rapid.T) { w.put(rt); w.put(rt); w.put(rt) },
				"sleep": func(rt *rapid.T) {
					time.Sleep(time.Duration(rapid.IntRange(1, 3000).Draw(rt, "ms")) * time.Millisecond)
				},
				"fail": func(rt *rapid.T) { failKind(w.disk, rapid.SampledFrom(kinds).Draw(rt, "kind")) },
				"heal": func(*rapid.T) { w.disk.FailWhen(nil) },
				"restart": func(rt *rapid.T) {
					_ = w.m.Close() // the injected faults still apply
					w.open()
				},
				"kill": func(rt *rapid.T) {
					w.disk.CutPower()
					_ = w.m.Close()
					w.open()
				},
			})
			w.disk.FailWhen(nil)
			time.Sleep(time.Minute)
			if err := w.m.Close(); err != nil {
				rt.Fatal(err)
			}
			w.open() // removes journals whose creation failed
			if err := w.m.Close(); err != nil {
				rt.Fatal(err)
			}
			checkOnce(t, dir, w.accepted)
			checkStage(t, dir)
			if t.Failed() {
				rt.Fatal("see above")
			}
		})
	})
}
