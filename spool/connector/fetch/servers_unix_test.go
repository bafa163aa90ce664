//go:build unix

package fetch_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/fetch"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// TestRealServers interrupts an exchange at each of its steps, and then lets a new fetcher finish it.
//
// The steps on the disk and in the process are the same for all servers, so each server takes every third one.
// The conformance suite of package remote cuts each step of a connection, so a sample is enough here. For a soak,
// set BUCKET_RELAY_ROUNDS to any value: then each server takes all steps.
func TestRealServers(t *testing.T) {
	t.Parallel()
	for i, server := range []struct {
		name  string
		start func(testing.TB, string) *remotetest.Server
	}{{"OpenSSH", remotetest.OpenSSH}, {"ProFTPD", remotetest.ProFTPD}, {"versitygw", remotetest.Versity}} {
		for _, fault := range []struct {
			name   string
			stride int
			strike func(e *exchange, step int) (reached bool)
		}{
			{"power cut", 3, (*exchange).cutPowerAt},
			{"simulated kill", 3, (*exchange).stopAt},
			{"SIGKILL", 3, (*exchange).killAt},
			{"cut connection", 17, (*exchange).cutConnectionAt},
		} {
			t.Run(server.name+"/"+fault.name, func(t *testing.T) {
				t.Parallel()
				s, step, stride := server.start(t, t.TempDir()), i+1, fault.stride
				if os.Getenv("BUCKET_RELAY_ROUNDS") != "" {
					step, stride = 1, 1
				}
				for source := s.OpenSource(t); ; step += stride {
					e := newExchange(t, s, source)
					reached := fault.strike(e, step)
					if err := e.run(disk.Open); err != nil {
						t.Fatalf("step %d: %v", step, err)
					}
					if e.check(step); !reached {
						break
					}
				}
				if t.Logf("the exchange ends before step %d", step); step < 20 {
					t.Error("that is too early")
				}
			})
		}
	}
}

// The versions of the partner's files. They differ in size, because SFTP times are whole seconds.
var (
	largeVersion = strings.Repeat("0123456789abcdef.", 1<<16) // above 1 MiB, so it is resumed
	slowVersion  = "slow"
)

const (
	beforeDownload, afterDownload = "overwritten during its download", "the version that replaces it"
	beforeRemoval, afterRemoval   = "overwritten before its removal", "the second version"
	lateVersion                   = "added with an old time"
)

// exchange is a partner that adds, overwrites and slowly writes files, and a consumer of the outbox. Both act
// when the fetcher calls the Source. Their state is on disk, so they also work in a child process.
type exchange struct {
	Server        remotetest.Server
	Home          string // has the outbox, the consumer's files and the partner's finished actions
	remote.Source `json:"-"`

	t       *testing.T
	finish  context.CancelFunc
	onEvent func() // is called after each call of the Source, and once in each download
}

func newExchange(t *testing.T, s *remotetest.Server, source remote.Source) *exchange {
	e := &exchange{Server: *s, Home: disktest.MemDir(t), Source: source, t: t, onEvent: func() {}}
	for _, dir := range []string{"out", "taken", "actions"} {
		e.must(os.Mkdir(filepath.Join(e.Home, dir), 0o755))
	}
	for name, content := range map[string]string{"download": beforeDownload, "removal": beforeRemoval, "large": largeVersion} {
		s.Put(t, name, content)
	}
	e.must(os.WriteFile(filepath.Join(s.Dir, "slow"), nil, 0o644))
	return e
}

func (e *exchange) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Error(err)
	}
}

func (e *exchange) out() string { return filepath.Join(e.Home, "out") }

// run fetches until the server has no file left, or until the first error.
func (e *exchange) run(open func(string) (disk.Dir, error)) (failure error) {
	ctx, cancel := context.WithTimeout(e.t.Context(), time.Minute)
	defer cancel()
	e.finish = cancel
	_, err := fetch.Run(ctx, fetch.Config{
		Source: e, Out: e.out(), OpenDir: open, Parallel: 1, Delete: true, Settle: time.Nanosecond,
		Next: func(began time.Time) time.Time { return began },
		OnError: func(err error) {
			failure = err
			cancel()
		},
	})
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		e.t.Fatalf("the server still has %d files", len(e.Server.Files(e.t)))
	}
	return errors.Join(err, failure)
}

// once performs an action of the partner unless it has already happened.
func (e *exchange) once(action string, do func()) {
	if os.Mkdir(filepath.Join(e.Home, "actions", action), 0o755) == nil {
		do()
	}
}

func (e *exchange) List(ctx context.Context, enter func(string) bool, page func([]remote.Entry) error) error {
	defer e.onEvent()
	e.consume()
	if left, _ := os.ReadDir(e.Server.Dir); len(left) == 0 { // versitygw removes an empty directory
		e.finish()
		return ctx.Err()
	}
	slow := filepath.Join(e.Server.Dir, "slow")
	if written, err := os.ReadFile(slow); err == nil && len(written) < len(slowVersion) {
		e.must(os.WriteFile(slow, []byte(slowVersion[:len(written)+1]), 0o644))
	}
	return e.Source.List(ctx, enter, page)
}

func (e *exchange) Read(ctx context.Context, v remote.Version, have *io.SectionReader, w io.Writer) error {
	defer e.onEvent()
	return e.Source.Read(context.WithoutCancel(ctx), v, have, &firstWrite{w, func() { // a cancellation would cost a login
		if v.Name == "download" {
			e.once("download", func() { e.Server.Put(e.t, "download", afterDownload) })
		}
		e.onEvent()
	}})
}

func (e *exchange) Remove(ctx context.Context, v remote.Version) error {
	defer e.onEvent()
	switch v.Name {
	case "removal":
		e.once("removal", func() { e.Server.Put(e.t, "removal", afterRemoval) })
	case "large":
		e.once("late", func() {
			e.Server.Put(e.t, "late", lateVersion)
			e.must(os.Chtimes(filepath.Join(e.Server.Dir, "late"), time.Time{}, time.Unix(1e9, 0)))
		})
	}
	return e.Source.Remove(context.WithoutCancel(ctx), v)
}

// firstWrite calls a function after its first write.
type firstWrite struct {
	io.Writer
	after func()
}

func (w *firstWrite) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	if w.after != nil {
		w.after()
		w.after = nil
	}
	return n, err
}

// consume takes the published files, as a node would.
func (e *exchange) consume() {
	entries, err := os.ReadDir(e.out())
	e.must(err)
	for _, entry := range entries {
		if !entry.IsDir() {
			taken, err := os.MkdirTemp(filepath.Join(e.Home, "taken"), "")
			e.must(errors.Join(err, os.Rename(filepath.Join(e.out(), entry.Name()), filepath.Join(taken, entry.Name()))))
		}
	}
}

// check verifies that each version has arrived once and whole.
func (e *exchange) check(step int) {
	paths, err := filepath.Glob(filepath.Join(e.Home, "taken", "*", "*"))
	e.must(err)
	arrived := map[string]int{}
	for _, path := range paths {
		content, err := os.ReadFile(path)
		e.must(err)
		arrived[string(content)]++
	}
	for _, content := range []string{largeVersion, slowVersion, afterDownload, beforeRemoval, afterRemoval, lateVersion} {
		if arrived[content] != 1 {
			e.t.Errorf("step %d: %.40q has arrived %d times", step, content, arrived[content])
		}
		delete(arrived, content)
	}
	for content, n := range arrived {
		if content != beforeDownload || n > 1 || e.Server.S3.URL == "" { // S3 finishes a download of a replaced object
			e.t.Errorf("step %d: %d bytes that begin with %.40q have arrived %d times", step, len(content), content, n)
		}
	}
	if e.must(os.RemoveAll(e.Home)); e.t.Failed() {
		e.t.FailNow()
	}
}

// failDiskAt fails the given change of the disk and all later ones.
func (e *exchange) failDiskAt(step int) (_ *disktest.Disk, reached bool) {
	d := disktest.New(e.t)
	d.FailAt(step, disktest.ErrPowerCut)
	_ = e.run(d.Open) // returns the power cut
	return d, len(d.Ops()) >= step
}

func (e *exchange) cutPowerAt(step int) bool {
	d, reached := e.failDiskAt(step)
	d.CutPower()
	d.Restore(nil, e.out())
	return reached
}

func (e *exchange) stopAt(step int) bool {
	_, reached := e.failDiskAt(step)
	return reached
}

func (e *exchange) cutConnectionAt(step int) bool {
	var reached atomic.Bool
	e.Server.Proxy.BreakAt(step, func() { reached.Store(true) })
	defer e.Server.Proxy.BreakAt(0, nil)
	if err := e.run(disk.Open); err != nil && !remote.CauseOf(err).IsTransient() {
		e.t.Errorf("step %d: %v", step, err)
	}
	return reached.Load()
}

// The child process gets the exchange as JSON, and the event at which it dies.
const exchangeVariable, stepVariable = "FETCH_TEST_EXCHANGE", "FETCH_TEST_STEP"

func (e *exchange) killAt(step int) bool {
	portable := *e
	portable.Server.Proxy = nil
	text, err := json.Marshal(portable)
	e.must(err)
	child := exec.CommandContext(e.t.Context(), os.Args[0], "-test.run=^TestExchangeChild$")
	child.Env = append(os.Environ(), exchangeVariable+"="+string(text), fmt.Sprint(stepVariable, "=", step))
	out, err := child.CombinedOutput()
	if err != nil && err.Error() != "signal: killed" {
		e.t.Fatalf("step %d: %v: %s", step, err, out)
	}
	return err != nil
}

// TestExchangeChild is the process of killAt.
func TestExchangeChild(t *testing.T) {
	e := &exchange{t: t}
	if json.Unmarshal([]byte(os.Getenv(exchangeVariable)), e) != nil {
		return
	}
	var events atomic.Int32
	e.Source = e.Server.OpenSource(t)
	e.onEvent = func() {
		if fmt.Sprint(events.Add(1)) == os.Getenv(stepVariable) {
			e.must(syscall.Kill(os.Getpid(), syscall.SIGKILL))
			select {}
		}
	}
	e.must(e.run(disk.Open))
}
