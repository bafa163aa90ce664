package systemtest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// placeFunc creates an entry at path that must not be relayed. outside is a directory that contains
// the file "secret".
type placeFunc func(path, outside string) error

// hostileEntries are entries that an outbox must reject, each with a fragment of the expected reason.
var hostileEntries = map[string]struct {
	place    placeFunc
	fragment string
}{
	"link-to-file":     {func(path, outside string) error { return os.Symlink(filepath.Join(outside, "secret"), path) }, "link"},
	"link-to-dir":      {func(path, outside string) error { return os.Symlink(outside, path) }, "link"},
	"link-to-none":     {func(path, outside string) error { return os.Symlink(filepath.Join(outside, "none"), path) }, "link"},
	"link-to-proc":     {func(path, _ string) error { return os.Symlink("/proc/self/environ", path) }, "link"},
	"fifo":             {func(path, _ string) error { return unix.Mkfifo(path, 0o666) }, "FIFO"},
	"directory":        {placeDirectory, "directory"},
	"socket":           {placeSocket, "socket"},
	"bidi-\u202e":      {placeFile, "bidirectional"},
	"new\nline":        {placeFile, "control"},
	"bell\a":           {placeFile, "control"},
	"latin-\xe9":       {placeFile, "UTF-8"},
	"separator-\u2028": {placeFile, "control"},
}

func placeFile(path, _ string) error { return os.WriteFile(path, []byte("hello"), 0o600) }

func placeDirectory(path, _ string) error {
	if err := os.Mkdir(path, 0o755); err != nil {
		return err
	}
	return placeFile(filepath.Join(path, "below"), "")
}

func placeSocket(path, _ string) error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	dir, err := os.Open(filepath.Dir(path)) // the full path may be too long for a socket address
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	return unix.Bind(fd, &unix.SockaddrUnix{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path))})
}

// Hostile entries appear before the start and while the node runs. They stay unchanged and are
// reported with a reason, while regular files are delivered.
func TestHostileEntriesStayInTheOutbox(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"auto", "quiet", "rename"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			outside := watchOutside(w)
			out, in := w.outbox("out", "c", "ready: "+mode, "settle: 100ms"), w.inbox("in", "c")
			up, down := w.node("up", out), w.node("down", in)
			place := func(prefix string) {
				for name, entry := range hostileEntries {
					if err := entry.place(filepath.Join(out.dir, prefix+name), outside); err != nil {
						t.Fatal(err)
					}
				}
			}
			place("1")
			down.startReady()
			up.startReady()
			place("2")
			before := snapshot(t, out.dir, ".relay")
			s := newSamples(31)
			r := readInbox(t, in.dir, takeSome)
			newProducer(t, out.dir, s).drop(20)
			r.await(waitLimit, s.made())
			awaitRejected(t, up, 2*len(hostileEntries))
			for name, entry := range hostileEntries {
				if !rejectedWith(outboxOf(up), entry.fragment) {
					t.Errorf("%q: spools gives no reason with %q: %+v", name, entry.fragment, outboxOf(up).Rejected)
				}
			}
			if text := runClient(t, up, "spools", "--json"); !strings.Contains(text, "symbolic link") {
				t.Errorf("spools --json gives no reasons: %s", text)
			}
			r.check(s.made())
			if after := snapshot(t, out.dir, ".relay"); !maps.Equal(before, after) {
				t.Errorf("the outbox has %q, want %q", after, before)
			}
		})
	}
}

// awaitRejected waits until the outbox reports want rejected entries.
func awaitRejected(t *testing.T, n *node, want int) {
	t.Helper()
	nodetest.Within(t, waitLimit, fmt.Sprintf("%d entries rejected", want), func() (bool, string) {
		sum := 0
		spool := outboxOf(n)
		for _, r := range spool.Rejected {
			sum += r.Files
		}
		return sum == want, fmt.Sprintf("%d: %+v", sum, spool.Rejected)
	})
}

func rejectedWith(s httpapi.Spool, fragment string) bool {
	return slices.ContainsFunc(s.Rejected, func(w httpapi.Waiting) bool {
		return w.Files > 0 && w.Sample != "" && strings.Contains(w.Reason, fragment)
	})
}

// A file's name is already used by a link or special file in the inbox. The collector must never
// write through that entry.
func TestNameConflictsWithSpecialFiles(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"suffix", "reject", "replace"} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			outside := watchOutside(w)
			out, in := w.outbox("out", "c"), w.inbox("in", "c", "on_conflict: "+policy)
			up, down := w.node("up", out), w.node("down", in)
			down.startReady()
			up.startReady()
			kinds := []string{"link-to-file", "link-to-dir", "link-to-none", "fifo", "directory", "socket"}
			for _, kind := range kinds {
				if err := hostileEntries[kind].place(filepath.Join(in.dir, kind), outside); err != nil {
					t.Fatal(err)
				}
			}
			before := snapshot(t, in.dir, ".relay")
			for _, kind := range kinds {
				w.writeFile(filepath.Join(w.dir, "file"), "of "+kind)
				if err := os.Rename(filepath.Join(w.dir, "file"), filepath.Join(out.dir, kind)); err != nil {
					t.Fatal(err)
				}
			}
			out.awaitEmpty(waitLimit)
			after := snapshot(t, in.dir, ".relay")
			for _, kind := range kinds {
				kept := after[kind] == before[kind]
				replaced := policy == "replace" && kind != "directory"
				if kept == replaced {
					t.Errorf("%s: was %s, is %s", kind, before[kind], after[kind])
				}
			}
			wantDead := map[string]int{"suffix": 0, "reject": len(kinds), "replace": 1}[policy]
			if dead := out.dead(); len(dead) != 2*wantDead { // each with its reason
				t.Errorf("dead has %q, want %d files", dead, wantDead)
			}
			wantNew := map[string]int{"suffix": len(kinds), "reject": 0, "replace": 0}[policy]
			if n := len(inboxNames(t, in)) - len(kinds); n != wantNew {
				t.Errorf("%d new names in the inbox, want %d: %q", n, wantNew, inboxNames(t, in))
			}
		})
	}
}

// The test replaces entries of .relay with symbolic links to an outside directory before the node
// starts. A linked directory must keep its spool from opening, and no other link may be followed.
func TestSwappedDirectoriesBeforeStart(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	type swap struct {
		path    string // below the world
		target  string // below outside
		refused bool
	}
	var swaps []swap
	for _, dir := range []string{"out-out/.relay", "out-out/.relay/queues", "out-out/.relay/shared", "out-out/.relay/dead", "out-out/.relay/queues/c@in", "in-in/.relay", "in-in/.relay/stage", "in-in/.relay/dead"} {
		swaps = append(swaps, swap{dir, "sub", true})
	}
	for _, file := range []string{"out-out/.relay/lock", "out-out/.relay/spool-id", "out-out/.relay/epochs", "in-in/.relay/lock", "in-in/.relay/ledger.db", "in-in/.relay/ledger-id"} {
		for _, target := range []string{"secret", "none"} {
			swaps = append(swaps, swap{file, target, false})
		}
	}
	for _, s := range swaps {
		t.Run(s.path+" to "+s.target, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			outside := watchOutside(w)
			out, in := w.outbox("out", "c"), w.inbox("in", "c")
			path := filepath.Join(w.dir, s.path)
			if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
				t.Fatal(err)
			}
			if err := os.Symlink(filepath.Join(outside, s.target), path); err != nil {
				t.Fatal(err)
			}
			s2 := newSamples(32)
			newProducer(t, out.dir, s2).drop(3)
			n := w.node("both", out, in)
			n.start()
			ready, reason := awaitReadyOrRejected(t, n, filepath.Base(path))
			if ready && s.refused {
				t.Fatalf("the node uses the link: %s", reason)
			}
			if ready {
				r := readInbox(t, in.dir, nil)
				r.await(waitLimit, s2.made())
				r.check(s2.made())
				return
			}
			for name := range snapshot(t, outside) {
				if strings.HasSuffix(name, ".json") {
					t.Errorf("%s was moved outside", name)
				}
			}
		})
	}
}

// awaitReadyOrRejected waits until the node is ready, or is not ready for a reason that contains name.
func awaitReadyOrRejected(t *testing.T, n *node, name string) (ready bool, reason string) {
	t.Helper()
	nodetest.Within(t, waitLimit, "the node is ready or rejects "+name, func() (bool, string) {
		var status int
		status, reason = n.httpGet("/readyz")
		ready = status == 200
		return ready || status == 503 && strings.Contains(reason, name), reason
	})
	return ready, reason
}

// The test replaces a directory of a running node with a symbolic link to an outside directory.
// Nothing may be written there. Once the directory is back, delivery resumes and each file is
// published once.
func TestSwappedDirectoriesWhileRunning(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, path := range []string{"in-in", "in-in/.relay", "in-in/.relay/stage", "out-out", "out-out/.relay", "out-out/.relay/queues", "out-out/.relay/queues/c@in"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			outside := watchOutside(w)
			out, in := w.outbox("out", "c"), w.inbox("in", "c")
			up, down := w.node("up", out), w.node("down", in)
			down.startReady()
			up.startReady()
			s := newSamples(33)
			p := newProducer(t, out.dir, s)
			p.drop(20)
			out.awaitEmpty(waitLimit)

			dir, away := filepath.Join(w.dir, path), filepath.Join(w.dir, "away")
			p.outbox = openPath(t, out.dir) // the producer has the directory open
			mustRename(t, dir, away)
			if err := os.Symlink(filepath.Join(outside, "sub"), dir); err != nil {
				t.Fatal(err)
			}
			p.drop(20)
			stayed := filepath.Join(w.dir, "in-in")
			if path == "in-in" {
				stayed = away
			}
			settled := func() (bool, string) {
				names, err := os.ReadDir(stayed)
				if err != nil {
					return false, err.Error()
				}
				// Files may still arrive through the open directory handles, or they wait with a reason.
				return len(names)-1 == s.made() || reportsProblem(up, down), fmt.Sprintf("%d files, %+v", len(names)-1, outboxOf(up))
			}
			nodetest.Within(t, waitLimit, "files in the moved directory, or a reported problem", settled)
			if err := os.Remove(dir); err != nil {
				t.Fatal(err)
			}
			mustRename(t, away, dir)
			p.drop(20)
			r := readInbox(t, in.dir, nil)
			r.await(waitLimit, s.made())
			out.awaitEmpty(waitLimit)
			r.check(s.made())
		})
	}
}

// reportsProblem reports whether either node shows a problem in its spool status.
func reportsProblem(up, down *node) bool {
	spool := outboxOf(up)
	for _, target := range spool.Targets {
		if target.Reason != "" {
			return true
		}
	}
	var s httpapi.Spools
	down.spools(&s)
	return spool.State != "" || len(spool.Waiting)+len(spool.Rejected) > 0 || s.Spools[0].State != ""
}

// openPath returns a path that leads to a directory wherever it is moved.
func openPath(t *testing.T, dir string) string {
	t.Helper()
	f, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return fmt.Sprintf("/proc/self/fd/%d", f.Fd())
}

func mustRename(t testing.TB, from, to string) {
	t.Helper()
	if err := os.Rename(from, to); err != nil {
		t.Fatal(err)
	}
}

// Any user who can write to the outbox can put links and special files into a queue. None of them
// may be read or sent. Hard links are not tested, because that user could just as well copy the
// file.
func TestSpecialFilesInAQueueAreNotSent(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	outside := watchOutside(w)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	up, down := w.node("up", out), w.node("down", in)
	up.startReady() // the collector is down, so the claims stay and show the epoch
	s := newSamples(34)
	p := newProducer(t, out.dir, s)
	p.drop(3)
	out.awaitClaimed(s.made())
	up.stop()
	epoch, _, _ := strings.Cut(filepath.Base(out.claimed()[0]), ".")
	i := 100
	for _, kind := range []string{"link-to-file", "link-to-dir", "link-to-proc", "fifo", "socket", "directory"} {
		if err := hostileEntries[kind].place(filepath.Join(out.dir, ".relay", "queues", "c@in", fmt.Sprintf("%s.%x.%s", epoch, i, kind)), outside); err != nil {
			t.Fatal(err)
		}
		i++
	}
	down.startReady()
	up.restart()
	up.awaitReady()
	r := readInbox(t, in.dir, nil)
	p.drop(3)
	r.await(waitLimit, s.made())
	nodetest.Within(t, waitLimit, "only the hostile entries to remain", func() (bool, string) {
		left := out.claimed()
		return !slices.ContainsFunc(left, func(name string) bool { return strings.HasSuffix(name, ".json") }), fmt.Sprintf("%q", left)
	})
	r.check(s.made())
}
