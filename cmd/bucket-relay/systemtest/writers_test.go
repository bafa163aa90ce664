//go:build linux

package systemtest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The test runs all write patterns at once.
func TestNoHalfWrittenFileIsClaimed(t *testing.T) {
	tier.Quick(t, "Whole files")
	t.Parallel()
	w := newWorld(t)
	out, in, tmpDir := w.outbox("out", "c", "settle: 50ms"), w.inbox("in", "c"), w.mkdir("away")
	w.node("both", out, in).startReady()
	r := readInbox(t, in.dir, takeSome)
	s := newSamples(51)
	var wg sync.WaitGroup
	for style, write := range writers {
		for _, size := range []int{0, 1, 3000, 300_000} {
			name, body := s.nextOf(size)
			wg.Go(func() {
				if err := write(out.dir, tmpDir, name, body); err != nil {
					t.Errorf("%s, %d bytes: %v", style, size, err)
				}
			})
		}
	}
	wg.Wait()
	r.await(waitLimit, s.made())
	nodetest.Within(t, waitLimit, "only hidden files are left", func() (bool, string) {
		left := slices.DeleteFunc(out.waiting(), isHidden)
		return len(left)+len(out.claimed()) == 0, fmt.Sprintf("%q %q", left, out.claimed())
	})
	r.check(s.made())
}

// isHidden reports whether an outbox ignores the name.
func isHidden(name string) bool {
	for _, suffix := range []string{".tmp", ".part", ".partial", "~"} {
		if strings.HasSuffix(name, suffix) {
			return true
		}
	}
	return strings.HasPrefix(name, ".")
}

// Writers close a file halfway and append to it after a pause much shorter than the settle time. If
// a busy machine stretches the pause, that file is not checked.
func TestAppendAfterAShortPause(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	w.node("both", out, in).startReady()
	s := newSamples(53)
	var mu sync.Mutex
	whole := map[string]bool{} // false if the pause was too long
	var wg sync.WaitGroup
	for range 30 {
		name, body := s.nextOf(1000)
		wg.Go(func() {
			late, err := writeInTwo(filepath.Join(out.dir, name), body)
			if err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			whole[name] = !late
		})
	}
	wg.Wait()
	out.awaitEmpty(waitLimit)
	counted := 0
	for name, whole := range whole {
		if !whole {
			continue
		}
		counted++
		body, err := os.ReadFile(filepath.Join(in.dir, name))
		if err == nil {
			_, err = identifySample(name, body)
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	t.Logf("%d of %d writers were fast enough", counted, s.made())
}

// writeInTwo writes a file in two parts and reports whether the pause between them was too long. It
// returns an error if the file was claimed during a short pause.
func writeInTwo(path string, body []byte) (late bool, err error) {
	f, err := create(path)
	if err != nil {
		return false, err
	}
	begun := time.Now()
	_, err = f.Write(body[:len(body)/2])
	if err := errors.Join(err, f.Close()); err != nil {
		return false, err
	}
	<-time.After(10 * time.Millisecond)
	f, err = os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	late = time.Since(begun) > 800*time.Millisecond
	if errors.Is(err, fs.ErrNotExist) && late {
		return true, nil
	}
	if err != nil {
		return late, fmt.Errorf("claimed within %v: %w", time.Since(begun), err)
	}
	_, err = f.Write(body[len(body)/2:])
	return late, errors.Join(err, f.Close())
}

// Writers close the file between writes, for longer than ready: auto would wait. The other modes
// must still wait for the complete file.
func TestOtherReadyModes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	reopened := func(path string, body []byte) error {
		return inChunks(body, func(_ int, chunk []byte) error {
			f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
			if err != nil {
				return err
			}
			_, err = f.Write(chunk)
			return errors.Join(err, f.Close())
		})
	}
	modes := map[string]writer{
		"done-file": func(outbox, _, name string, body []byte) error {
			path := filepath.Join(outbox, name)
			if err := reopened(path, body); err != nil {
				return err
			}
			return os.WriteFile(path+".done", nil, 0o600)
		},
		"quiet": func(outbox, _, name string, body []byte) error { return reopened(filepath.Join(outbox, name), body) },
		"rename": func(outbox, tmpDir, name string, body []byte) error {
			if err := reopened(filepath.Join(tmpDir, name), body); err != nil {
				return err
			}
			return os.Rename(filepath.Join(tmpDir, name), filepath.Join(outbox, name))
		},
	}
	for mode, write := range modes {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			out, in, tmpDir := w.outbox("out", "c", "ready: "+mode, "settle: 2s"), w.inbox("in", "c"), w.mkdir("away")
			w.node("both", out, in).startReady()
			r := readInbox(t, in.dir, takeSome)
			s := newSamples(52)
			var wg sync.WaitGroup
			for _, size := range []int{0, 1, 3000, 3000, 3000, 300_000} {
				name, body := s.nextOf(size)
				wg.Go(func() {
					if err := write(out.dir, tmpDir, name, body); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			r.await(waitLimit, s.made())
			out.awaitEmpty(waitLimit) // the .done files too
			r.check(s.made())
		})
	}
}

// dyingWriter is a process that writes half of a file and keeps it open until it
// is killed.
func dyingWriter(t *testing.T, path string, half []byte) (kill func()) {
	t.Helper()
	cmd := exec.Command("sh", "-c", `exec 3>"$1"; cat >&3; echo written; exec sleep 3600`, "sh", path)
	cmd.Stdin = strings.NewReader(string(half))
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // ends by the signal
	})
	t.Cleanup(kill)
	if _, err := out.Read(make([]byte, 16)); err != nil {
		t.Fatalf("writer: %v", err)
	}
	return kill
}

// A writer holds a file open and is killed. The file is not claimed while the writer lives.
// Afterwards, a partial file looks like a complete one. A producer that may die should therefore
// use a temporary name or a done-file, and then the partial file is never claimed.
func TestWriterKilledHalfway(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, test := range []struct {
		mode, name string
		taken      bool // the partial file is delivered unchanged
	}{
		{"auto", "half.json", true}, {"auto", "half.json.tmp", false}, {"auto", ".half.json", false},
		{"done-file", "half.json", false}, {"rename", "half.json.part", false},
	} {
		t.Run(test.mode+" "+test.name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			out, in := w.outbox("out", "c", "ready: "+test.mode, "settle: 50ms", `cron_time: "* * * * * *"`), w.inbox("in", "c")
			both := w.node("both", out, in)
			both.startReady()
			half := []byte(strings.Repeat("half", 1000))
			kill := dyingWriter(t, filepath.Join(out.dir, test.name), half)
			awaitLaterFiles(t, out, in, "alive", test.mode)
			if names := inboxNames(t, in); len(names) != 3 {
				t.Fatalf("while its writer lives, the inbox has %q", names)
			}
			if test.mode == "auto" && test.taken {
				awaitWaitingFor(t, both, "open")
			}
			kill()
			if test.taken {
				awaitFiles(t, []string{test.name}, in)
				if body, err := os.ReadFile(filepath.Join(in.dir, test.name)); err != nil || string(body) != string(half) {
					t.Errorf("the file has %d bytes, %v; want what was left, %d bytes", len(body), err, len(half))
				}
				return
			}
			awaitLaterFiles(t, out, in, "dead", test.mode)
			if names := inboxNames(t, in); len(names) != 6 {
				t.Errorf("the inbox has %q", names)
			}
			if _, err := os.Stat(filepath.Join(out.dir, test.name)); err != nil {
				t.Error(err)
			}
		})
	}
}

// awaitLaterFiles delivers three more files in turn, which proves that the outbox was scanned
// several times.
func awaitLaterFiles(t *testing.T, out *outbox, in *inbox, prefix, mode string) {
	t.Helper()
	for i := range 3 {
		name := fmt.Sprintf("%s-%d", prefix, i)
		if err := os.WriteFile(filepath.Join(out.dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if mode == "done-file" {
			if err := os.WriteFile(filepath.Join(out.dir, name+".done"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		awaitFiles(t, []string{name}, in)
	}
}

// awaitWaitingFor waits until the outbox reports a waiting file with a reason that contains word.
func awaitWaitingFor(t *testing.T, n *node, word string) {
	t.Helper()
	nodetest.Within(t, waitLimit, "reason with "+word, func() (bool, string) {
		spool := outboxOf(n)
		for _, reason := range spool.Waiting {
			if strings.Contains(reason.Reason, word) {
				return true, ""
			}
		}
		return false, fmt.Sprintf("%+v", spool)
	})
}
