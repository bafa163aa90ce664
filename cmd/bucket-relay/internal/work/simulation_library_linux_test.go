package work

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
)

// The directories have only the option that init gives them.
const (
	copySettings  = "\nuploaders: [ { copy: out, subdirectories: true, settle: 1s, nexthop: [ { match: '', cluster: first } ] } ]"
	moveSettings  = "\nuploaders: [ { spool: out, subdirectories: true, nexthop: [ { match: '', cluster: first } ] } ]"
	inboxSettings = "\ncollectors: [ { cluster: done, spool: in, address: 0.0.0.0, subdirectories: true } ]"
)

// containers has the extensions that a film has in turn.
var containers = []string{".avi", ".mov", ".mkv"}

// library is a farm of three members. Two of them copy their films, and the third moves them. The first pool cuts a film
// into pieces, and the second pool encodes each piece.
type library struct {
	*farm
	program atomic.Int64 // the version of the encoder
	runs    atomic.Int64

	mu       sync.Mutex
	versions []version // of all films, oldest first; the number of a version is the size of its file
}

// version is one content of a film.
type version struct {
	number    int
	sender    *member
	stem      string // the film's path without its extension
	container int
	isFlawed  bool // the encoder rejects its last piece, unless it is repaired
	// isRepaired says that the cutter has been changed for an operator's retry. It then cuts other pieces.
	isRepaired bool
	isDeleted  bool
	isCut      bool // the first pool has run its job
}

func (v version) name() string { return v.stem + containers[v.container] }

func (v version) path() string { return filepath.Join(v.sender.dir, "out", v.name()) }

func (v version) isRejected() bool { return v.isFlawed && !v.isRepaired }

// cut returns the pieces of the version.
func (v version) cut() []piece {
	n := 1 + v.number%3
	if v.isRejected() {
		n++
	}
	pieces := make([]piece, n)
	for i := range pieces {
		pieces[i] = piece{version: v.number, index: i, isRepaired: v.isRepaired, isShort: v.isRejected() && i == n-1}
	}
	return pieces
}

// piece is the content of a job of the second pool.
type piece struct {
	version, index      int
	isRepaired, isShort bool
}

func (p piece) String() string { return fmt.Sprint(p.version, p.index, p.isRepaired, p.isShort) }

func (p piece) stemOf(film string) string { return fmt.Sprintf("%s-%d", film, p.index) }

// resultsAt returns the paths of a piece's results, given its path without the extension. The versions differ in them.
func (p piece) resultsAt(stem string) []string {
	names := []string{stem + ".m3u8"}
	for i := range (p.version + p.index) % 4 {
		names = append(names, fmt.Sprintf("%s-%d/%d.ts", stem, p.version%2, i))
	}
	return names
}

// result is the first line of a result.
type result struct {
	piece
	program, run int64
}

func (r result) String() string { return fmt.Sprint(r.piece, " ", r.program, r.run) }

// parseResult also reads a piece, and leaves the other fields zero.
func parseResult(text []byte) (r result) {
	line, _, _ := strings.Cut(string(text), "\n")
	_, _ = fmt.Sscan(line, &r.version, &r.index, &r.isRepaired, &r.isShort, &r.program, &r.run) // no film has the version 0
	return r
}

func newLibrary(t *testing.T) *library {
	l := &library{}
	members := []*member{
		{host: hubHost, settings: copySettings + inboxSettings},
		{host: "nas", settings: copySettings},
		{host: "shop", settings: moveSettings},
	}
	l.farm = startFarm(t, members, l.convert, 3, 2, 2)
	for _, m := range l.machines {
		l.Host(m.host).SetDelay(30 * time.Millisecond) // so that a kill can fall between two results
	}
	return l
}

// convert is the command of both pools.
func (l *library) convert(m *machine, kill context.Context, p *process, a command.Attempt) command.Exit {
	input, err := os.ReadFile(a.Paths.Input)
	run, program := l.runs.Add(1), l.program.Load()
	takes := time.Duration(1+run*7%11) * 300 * time.Millisecond // an earlier version often ends later
	if !await.Sleep(kill, takes) || p.isKilled.Load() || !l.wantNoError(err) {
		return command.Exit{Ran: true, Code: -1, Err: errors.New("signal: terminated")}
	}
	if m.pool == 0 {
		l.change(len(input), func(v *version) { v.isCut = true })
		for _, p := range l.version(len(input)).cut() {
			l.writeResult(p.stemOf(a.Paths.Result)+".piece", p.String())
		}
		return command.Exit{Ran: true}
	}
	r := result{piece: parseResult(input).piece, program: program, run: run}
	if r.isShort {
		return command.Exit{Ran: true, Code: 65, Err: errors.New("exit code 65")}
	}
	for i, name := range r.resultsAt(a.Paths.Result) {
		l.writeResult(name, r.String()+"\n"+strings.Repeat(" ", i/3*300<<10)) // a large file takes a request of its own
	}
	return command.Exit{Ran: true}
}

func (l *library) writeResult(name, content string) {
	l.wantNoError(os.MkdirAll(filepath.Dir(name), 0o700))
	l.wantNoError(os.WriteFile(name, []byte(content), 0o600))
	l.wantNoError(os.Chtimes(name, time.Now(), time.Now()))
}

func (l *library) version(number int) version {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.versions[number-1]
}

func (l *library) change(number int, change func(*version)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.versions[number-1])
}

// latest returns the last version of each film, by its stem.
func (l *library) latest() map[string]version {
	l.mu.Lock()
	defer l.mu.Unlock()
	latest := map[string]version{}
	for _, v := range l.versions {
		latest[v.stem] = v
	}
	return latest
}

// isCorrected reports whether the file of a version has got a later version.
func (l *library) isCorrected(v version) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.versions[v.number:], func(later version) bool { return later.name() == v.name() })
}

// write gives a version its number and its file.
func (l *library) write(v version) {
	l.mu.Lock()
	v.number = len(l.versions) + 1
	l.versions = append(l.versions, v)
	l.mu.Unlock()
	l.logf("%s gets version %d; flawed: %t", v.name(), v.number, v.isFlawed)
	staged := filepath.Join(v.sender.dir, "staged")
	nodetest.MustWrite(l.t, staged, fmt.Sprintf("%*d", v.number, v.number))
	l.must(errors.Join(os.Chtimes(staged, time.Now(), time.Now()), os.MkdirAll(filepath.Dir(v.path()), 0o700), os.Rename(staged, v.path())))
}

func (l *library) delete(v version) {
	l.logf("%s is deleted", v.name())
	l.change(v.number, func(v *version) { v.isDeleted = true })
	l.must(os.Remove(v.path()))
}

// published returns the files in the inbox. An empty directory appears as a result without a version.
func (l *library) published() map[string]result {
	results := map[string]result{}
	inbox := os.DirFS(filepath.Join(l.hub.dir, "in"))
	l.must(fs.WalkDir(inbox, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if name == ".relay" {
			return fs.SkipDir
		}
		delete(results, path.Dir(name))
		content, _ := fs.ReadFile(inbox, name) // a directory has none
		results[name] = parseResult(content)
		return nil
	}))
	return results
}

// wantWholeRuns returns the files in the inbox. It requires that each has its own name, and that its run is whole. Only
// the successor of a deleted original may have taken some of its names.
func (l *library) wantWholeRuns() (got map[string]result) {
	l.t.Helper()
	l.whileQuiet(func() { got = l.published() })
	for _, name := range slices.Sorted(maps.Keys(got)) {
		r := got[name]
		if r.version == 0 {
			l.t.Fatalf("%s is no result", name)
		}
		v := l.version(r.version)
		names := r.resultsAt(r.stemOf(v.stem))
		if !slices.Contains(names, name) {
			l.t.Fatalf("%s is the result %v of %s", name, r, v.name())
		}
		for _, other := range names {
			if got[other] != r && !l.hasSuccessor(v) {
				l.t.Fatalf("%s is %v, but %s is %v", name, r, other, got[other])
			}
		}
	}
	return got
}

// hasSuccessor reports whether a file with another extension has taken the place of a version's file.
func (l *library) hasSuccessor(v version) bool { return l.latest()[v.stem].container > v.container }

// wantLastVersions requires that the inbox has all results of the last version of each film, and otherwise only results
// of the film's deleted predecessors. It returns the former.
func (l *library) wantLastVersions() (current map[string]result) {
	l.t.Helper()
	got, latest := l.wantWholeRuns(), l.latest()
	current = map[string]result{}
	for _, v := range latest {
		for _, p := range v.cut() {
			for _, name := range p.resultsAt(p.stemOf(v.stem)) {
				if got[name].piece != p {
					l.t.Errorf("%s is %v, want the piece %v", name, got[name], p)
				}
				current[name] = got[name]
			}
		}
	}
	for name, r := range got {
		_, isCurrent := current[name]
		if v := l.version(r.version); !isCurrent && !l.hasSuccessor(v) {
			l.t.Errorf("%s is %v, which the last version of %s lacks", name, r, v.name())
		}
	}
	return current
}

func (l *library) countHeld() int { return len(glob(l.hub.dir, "in/.relay/stage/held.*")) }
