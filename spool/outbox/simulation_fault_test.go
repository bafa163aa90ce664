//go:build unix

package outbox

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// fault describes the failure of one disk operation.
type fault struct {
	name     string
	err      error // returned by that operation
	repeats  int   // how many further operations fail
	kills    bool  // the process ends at that operation
	powerCut bool  // unsynced changes are lost
	random   bool  // only a random subset of them is lost
}

var errKilled = errors.New("killed")

var faults = []fault{
	{name: "EIO", err: syscall.EIO},
	{name: "ENOSPC", err: syscall.ENOSPC, repeats: 2},
	{name: "kill", err: errKilled, kills: true},
	{name: "cut", err: disktest.ErrPowerCut, kills: true, powerCut: true},
	{name: "random cut", err: disktest.ErrPowerCut, kills: true, powerCut: true, random: true},
}

// injectFault makes the n-th disk operation from now fail.
func (m *simulation) injectFault(f fault, n int) {
	m.disk.Reset()
	m.disk.FailWhen(func(op disktest.Op) error {
		m.writeOnClaim(op)
		if op.N < n || !f.kills && op.N > n+f.repeats {
			return nil
		}
		if f.kills {
			m.stopped.Store(true)
		}
		return f.err
	})
}

// restart makes the disk work again after a fault, and closes the outbox if the process ended.
func (m *simulation) restart(f fault, seed int) {
	if !f.kills {
		m.disk.FailWhen(nil)
		return
	}
	m.close()
	var rng *rand.Rand
	if f.random {
		rng = rand.New(rand.NewPCG(uint64(seed), 1))
	}
	if f.powerCut {
		roots := []string{m.dir}
		if m.archive != "" {
			roots = append(roots, m.archive)
		}
		m.disk.Restore(rng, roots...)
	} else {
		m.disk.Revive()
	}
	m.stopped.Store(false)
}

// drainAndCheck delivers all files on a healthy disk, reopens the outbox and checks the result.
func (m *simulation) drainAndCheck() {
	m.t.Helper()
	for range 2 {
		if err := m.run(); err != nil {
			m.t.Fatal(err)
		}
		m.close()
	}
	m.must(m.open())
	m.check()
	m.close()
}

// inBubble runs a subtest with the fake clock of synctest.
func inBubble(t *testing.T, name string, scenario func(t *testing.T)) bool {
	t.Helper()
	return t.Run(name, func(t *testing.T) { synctest.Test(t, scenario) })
}

// countDiskOps counts the disk operations of a run without faults.
func countDiskOps(t *testing.T, setUp func(t *testing.T) *simulation) int {
	t.Helper()
	n := 0
	inBubble(t, "no fault", func(t *testing.T) {
		m := setUp(t)
		m.injectFault(fault{}, math.MaxInt)
		if err := m.run(); err != nil {
			t.Fatal(err)
		}
		n = len(m.disk.Ops())
		m.drainAndCheck()
	})
	return n
}

// sample has the distances between the disk operations at which the standard tier injects a fault.
type sample struct {
	powerCut int // the cut that loses all unsynced changes, and so reveals a missing sync
	others   int
}

func (s sample) stride(f fault) int {
	if f.powerCut && !f.random {
		return s.powerCut
	}
	return s.others
}

// forEachFault runs the simulation once for each fault at each disk operation, or at a sample of them.
// It makes the test parallel.
func forEachFault(t *testing.T, quick sample, setUp func(t *testing.T) *simulation) {
	t.Helper()
	t.Parallel()
	n := countDiskOps(t, setUp)
	if tier.UnderRace() { // the detector is slow, and needs no fault at each operation
		quick.powerCut = quick.others
	}
	failed := 0
	for i, f := range faults {
		for at := range disktest.Steps(t, n, quick.stride(f), n+7*i) {
			if failed >= 12 {
				return
			}
			ok := inBubble(t, fmt.Sprintf("%s at %d", f.name, at), func(t *testing.T) {
				m := setUp(t)
				m.injectFault(f, at)
				err := m.run()
				if err != nil && !errors.Is(err, errStopped) {
					t.Error(err)
				}
				ops := m.disk.Ops()
				m.restart(f, at)
				m.drainAndCheck()
				if t.Failed() && len(ops) >= at {
					t.Errorf("after %v", ops[at-1])
				}
			})
			if !ok {
				failed++
			}
		}
	}
}

func TestFilesArriveOnceAfterAnyDiskFault(t *testing.T) {
	// Seed 3 has all options, so it gets a power cut at every step. Seed 0 has none.
	for seed, quick := range []sample{{13, 41}, {59, 59}, {61, 61}, {1, 43}} {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			forEachFault(t, quick, func(t *testing.T) *simulation {
				m := newSimulation(t, seed)
				m.writeFiles()
				return m
			})
		})
	}
}

// A file that is modified during its claim is put back under its name.
func TestFilesWrittenDuringClaimArriveOnceAfterAnyDiskFault(t *testing.T) {
	forEachFault(t, sample{1, 11}, func(t *testing.T) *simulation {
		m := newSimulation(t, 0)
		m.writeBusyFiles()
		return m
	})
}

func TestOldFilesArriveOnceAfterAnyDiskFault(t *testing.T) {
	for seed, name := range []string{"as 0.2.0 left it", "half adopted", "without symbolic links"} {
		t.Run(name, func(t *testing.T) {
			forEachFault(t, sample{7, 61}, func(t *testing.T) *simulation {
				m := newSimulation(t, seed)
				m.writeV1Outbox()
				m.write("new", "all")
				switch seed {
				case 1:
					m.halfAdopt()
				case 2:
					m.openDir = func(path string) (disk.Dir, error) {
						d, err := m.disk.Open(path)
						return noSymlinkDir{d}, err
					}
				}
				return m
			})
		})
	}
}

// noSymlinkDir is a file system without symbolic links.
type noSymlinkDir struct{ disk.Dir }

func (d noSymlinkDir) Unwrap() disk.Dir { return d.Dir }

func (d noSymlinkDir) Symlink(_, name string) error {
	return &os.LinkError{Op: "symlink", New: name, Err: syscall.EPERM}
}

func (d noSymlinkDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return noSymlinkDir{sub}, nil
}

func TestFilesArriveOnceWithoutSymlinksAfterAnyDiskFault(t *testing.T) {
	for seed := range 2 {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			forEachFault(t, sample{11, 83}, func(t *testing.T) *simulation {
				m := newSimulation(t, seed)
				m.modifyAfterSend = ""
				m.openDir = func(path string) (disk.Dir, error) {
					d, err := m.disk.Open(path)
					return noSymlinkDir{d}, err
				}
				m.writeFiles()
				return m
			})
		})
	}
}

// Further faults occur during the recovery from the first. BUCKET_RELAY_ROUNDS sets the number of
// runs for a soak, such as 20000.
func TestFilesArriveOnceAfterConsecutiveFaults(t *testing.T) {
	runs := tier.Sample(t, 40, 250)
	if rounds, err := strconv.Atoi(os.Getenv("BUCKET_RELAY_ROUNDS")); err == nil {
		runs = rounds
	}
	for run := range runs {
		rng := rand.New(rand.NewPCG(uint64(run), 2))
		seed := rng.IntN(8)
		setUp := func(t *testing.T) *simulation {
			m := newSimulation(t, seed)
			switch run % 4 {
			case 0:
				m.writeV1Outbox()
			case 1:
				m.writeBusyFiles()
			default:
				m.writeFiles()
			}
			return m
		}
		ok := inBubble(t, fmt.Sprint("run ", run), func(t *testing.T) {
			m := setUp(t)
			var scenario []string
			for at := 1 + rng.IntN(300); len(scenario) < 3; at = 1 + rng.IntN(120) {
				f := faults[rng.IntN(len(faults))]
				m.injectFault(f, at)
				if err := m.run(); err != nil && !errors.Is(err, errStopped) {
					t.Error(err)
				}
				if ops := m.disk.Ops(); len(ops) >= at {
					scenario = append(scenario, fmt.Sprint(f.name, " at ", ops[at-1]))
				} else {
					scenario = append(scenario, "nothing")
				}
				m.restart(f, run)
			}
			m.drainAndCheck()
			if t.Failed() {
				t.Errorf("seed %d: %v", seed, scenario)
			}
		})
		if !ok {
			return
		}
	}
}
