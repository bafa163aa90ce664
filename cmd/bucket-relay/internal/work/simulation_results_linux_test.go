package work

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
)

const librarySettings = `
name: hub
data_dir: data
advertise: hub
http: 0.0.0.0:10088
raft: 0.0.0.0:10089
gossip: 0.0.0.0:10090
network: { key_file: secret, bootstrap_expect: 1 }
uploaders: [ { copy: out, subdirectories: true, settle: 1s, nexthop: [ { match: '', cluster: first } ] } ]
collectors: [ { cluster: done, spool: in, address: 0.0.0.0, results: true } ]
`

// library is a farm that converts a copied directory. Each film consists of its version. Each result has a line with that
// version, the version of the program and the number of its run.
type library struct {
	*farm
	versions map[string]int // by the film's path without its extension
	program  atomic.Int64
	runs     atomic.Int64
}

func newLibrary(t *testing.T) *library {
	l := &library{versions: map[string]int{}}
	l.farm = startFarm(t, librarySettings, l.convert, 2, 3)
	for _, m := range l.machines {
		l.Host(m.host).SetDelay(30 * time.Millisecond) // so that a kill can fall between two results
	}
	return l
}

// resultsOf returns the paths of the results that a local run makes of a version. The versions differ in them.
func resultsOf(stem string, version int) []string {
	names := []string{stem + ".m3u8"}
	for i := range version % 4 {
		names = append(names, fmt.Sprintf("%s-%d/%d.ts", stem, version%2, i))
	}
	return names
}

func (l *library) convert(_ *machine, kill context.Context, p *process, a command.Attempt) command.Exit {
	version, run, program := readRun(a.Paths.Input), l.runs.Add(1), l.program.Load()
	takes := time.Duration(1+run*7%11) * time.Second // an earlier version often ends later
	if !await.Sleep(kill, takes) || p.isKilled.Load() {
		return command.Exit{Ran: true, Code: -1, Err: errors.New("signal: terminated")}
	}
	for i, name := range resultsOf(a.Paths.Result, version) {
		padding := strings.Repeat(" ", i%2*300<<10) // a large file takes a request of its own
		l.wantNoError(os.MkdirAll(filepath.Dir(name), 0o700))
		l.wantNoError(os.WriteFile(name, fmt.Appendf(nil, "%d %d %d\n%s", version, program, run, padding), 0o600))
		l.wantNoError(os.Chtimes(name, time.Now(), time.Now()))
	}
	return command.Exit{Ran: true}
}

// correct writes the next version of a film.
func (l *library) correct(stem string) {
	l.versions[stem]++
	staged, film := filepath.Join(l.hubDir, "staged"), filepath.Join(l.hubDir, "out", stem+".mkv")
	nodetest.MustWrite(l.t, staged, fmt.Sprint(l.versions[stem]))
	l.must(errors.Join(os.Chtimes(staged, time.Now(), time.Now()), os.MkdirAll(filepath.Dir(film), 0o700), os.Rename(staged, film)))
}

// published returns the first line of each file in the inbox. An empty directory is an error.
func (l *library) published() map[string]string {
	lines := map[string]string{}
	inbox := os.DirFS(filepath.Join(l.hubDir, "in"))
	l.must(fs.WalkDir(inbox, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if name == ".relay" {
			return fs.SkipDir
		}
		delete(lines, path.Dir(name))
		content, _ := fs.ReadFile(inbox, name) // a directory has none
		lines[name], _, _ = strings.Cut(string(content), "\n")
		return nil
	}))
	return lines
}

// wantWholeRuns requires that the inbox has exactly the results of one run for each film that it has any results of. It
// returns the versions of these films and of the program.
func (l *library) wantWholeRuns() (versions map[string]int, programs []int) {
	l.t.Helper()
	var got map[string]string
	l.whileQuiet(func() { got = l.published() })
	want := map[string]string{}
	versions = map[string]int{}
	for stem := range l.versions {
		line, isConverted := got[stem+".m3u8"]
		if !isConverted {
			continue
		}
		var version, program int
		_, err := fmt.Sscan(line, &version, &program)
		l.must(err)
		versions[stem] = version
		programs = append(programs, program)
		for _, name := range resultsOf(stem, version) {
			want[name] = line
		}
	}
	if !maps.Equal(got, want) {
		l.t.Fatalf("the inbox has %v, want %v", got, want)
	}
	return versions, programs
}

func (l *library) countHeld() int { return len(glob(l.hubDir, "in/.relay/stage/held.*")) }

// awaitConverted is the command wait --processed. It retries the jobs that have used up their attempts in kills.
func (l *library) awaitConverted() {
	l.t.Helper()
	for range 3 {
		ctx, cancel := context.WithTimeout(l.t.Context(), time.Hour)
		waited, err := l.admin.Wait(ctx, httpapi.Wait{Processed: true}, func(httpapi.Waited) {})
		cancel()
		l.must(err)
		if waited.Outcome() == httpapi.WaitDelivered {
			return
		}
		failed, err := l.admin.ListFailed(l.t.Context(), httpapi.DeadFilter{}, "", httpapi.MaxDeadPage)
		l.must(err)
		for _, file := range failed.Dead {
			if strings.Contains(file.Reason, "its result") {
				l.t.Errorf("%s has failed at the inbox: %s", file.Name, file.Reason)
			}
			_, err := l.admin.RetryFailed(l.t.Context(), httpapi.DeadFilter{Name: file.Name})
			l.must(err)
		}
	}
	l.t.Fatal("jobs keep failing")
}

// killOne kills the hub or a worker, if possible while the inbox holds a part of a run. It reports whether it did.
func (l *library) killOne(rng *rand.Rand) (isMidRun bool) {
	before := l.countHeld()
	for i := 0; i < 400 && !isMidRun; i++ {
		await.Sleep(l.t.Context(), 25*time.Millisecond)
		isMidRun = l.countHeld() > before
	}
	if rng.IntN(8) == 0 {
		l.restartHub(true, time.Second)
		return isMidRun
	}
	m := choose(rng, l.machines)
	for _, sending := range l.machines {
		if len(glob(sending.dir, "*/results/.relay/queues/*/*")) > 0 {
			m = sending
		}
	}
	// A worker that returns late repeats the jobs that others have finished.
	m.faults <- fault{choose(rng, []faultKind{resumes, isReplaced}), choose(rng, []time.Duration{restartDelay, restartDelay, 2 * lease})}
	return isMidRun
}

func TestInboxEndsLikeALocalRunOfTheLastVersions(t *testing.T) {
	tier.Quick(t, "One current result")
	tier.NoRace(t)
	kills := tier.Sample(t, 20, 200)
	if tier.IsQuickRun(t) {
		kills = 4
	}
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(1, 2))
		l := newLibrary(t)
		midRun := 0
		shown := map[string]int{}
		for range kills {
			for range 3 {
				l.correct(fmt.Sprintf("d%d/film%d", rng.IntN(2), rng.IntN(4)))
			}
			if l.killOne(rng) {
				midRun++
			}
			versions, _ := l.wantWholeRuns()
			for stem, earlier := range shown {
				if versions[stem] < earlier {
					t.Fatalf("%s has gone back from version %d to %d", stem, earlier, versions[stem])
				}
			}
			shown = versions
		}
		l.awaitConverted()
		if versions, _ := l.wantWholeRuns(); !maps.Equal(versions, l.versions) {
			t.Fatalf("the inbox has the versions %v, want %v", versions, l.versions)
		}
		t.Logf("%d runs; %d of %d kills fell within the upload of a run", l.runs.Load(), midRun, kills)
		if midRun == 0 {
			t.Error("no kill has fallen within the upload of a run")
		}

		l.program.Store(1)
		_, err := l.admin.Resend(t.Context(), httpapi.Resend{Since: time.Unix(0, 0)}, nil)
		l.must(err)
		l.awaitConverted()
		versions, programs := l.wantWholeRuns()
		if !maps.Equal(versions, l.versions) || slices.Contains(programs, 0) || l.countHeld() > 0 {
			t.Errorf("after a resend, the inbox has the versions %v of the programs %v, and holds %d results", versions, programs, l.countHeld())
		}
	})
}
