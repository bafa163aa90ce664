//go:build unix

package each_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

type startServer func(t testing.TB, root string) *remotetest.Server

var (
	s3Servers   = map[string]startServer{"fake S3": remotetest.FakeS3, "versitygw": remotetest.Versity}
	sftpServers = map[string]startServer{"fake SFTP": remotetest.FakeSFTP, "OpenSSH": remotetest.OpenSSH, "ProFTPD": remotetest.ProFTPD}
)

// onServers runs a test against each server, in parallel.
func onServers(t *testing.T, test func(*testing.T, *remotetest.Server), kinds ...map[string]startServer) {
	t.Parallel()
	for _, kind := range kinds {
		for name, start := range kind {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t, start(t, serverRoot(t)))
			})
		}
	}
}

// serverRoot returns a directory for a server's files. The real servers need a real file system.
func serverRoot(t *testing.T) string {
	if isFake(t) {
		return disktest.MemDir(t)
	}
	return t.TempDir()
}

// large has two parts.
var large = strings.Repeat("0123456789abcde\n", 8<<20/16) + "end"

// delivery is an inbox whose files go to a server.
type delivery struct {
	t      *testing.T
	server *remotetest.Server
	target remotetest.Target
	cfg    each.Config
	log    nodetest.Log // the results and errors

	mu   sync.Mutex
	done []string // the names on the server, in order
}

func newDelivery(t *testing.T, s *remotetest.Server) *delivery {
	d := &delivery{t: t, server: s, target: s.Target}
	d.cfg = each.Config{Inbox: filepath.Join(disktest.MemDir(t), "in"), Parallel: 1, Tries: 3, Subdirectories: true}
	d.cfg.OnError = func(err error) { _, _ = fmt.Fprintln(&d.log, err) }
	d.cfg.Report = func(r each.Result) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if r.Outcome == each.Done {
			d.done = append(d.done, r.PublishedAs)
		} else {
			d.t.Log(r.Name, r.Outcome, r.Why)
		}
	}
	each.Hurry(&d.cfg, nil)
	must(t, os.MkdirAll(filepath.Join(d.cfg.Inbox, ".relay"), 0o755))
	return d
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// put publishes a file in the inbox.
func (d *delivery) put(name, content string) {
	d.t.Helper()
	staged, path := filepath.Join(d.cfg.Inbox, "..", "staged"), filepath.Join(d.cfg.Inbox, name)
	must(d.t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(staged, []byte(content), 0o644), os.Rename(staged, path)))
}

func (d *delivery) putOnServer(name, content string) { d.server.Put(d.t, name, content) }

// start runs each in the background. It restarts each after an error, because a process that
// another test forks holds the lock until it calls exec.
func (d *delivery) start() (stop func()) {
	cfg := d.cfg
	if cfg.To == nil {
		cfg.To = d.target.Open(d.t)
	}
	ctx, cancel := context.WithCancel(d.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for each.Run(ctx, ctx, cfg) != nil && ctx.Err() == nil {
		}
	})
	stop = func() { cancel(); wg.Wait() }
	d.t.Cleanup(stop)
	return stop
}

// left returns the files in the inbox and in the journal, including the records.
func (d *delivery) left() (all []string) {
	_ = filepath.WalkDir(d.cfg.Inbox, func(path string, e os.DirEntry, err error) error { // directories come and go
		switch dir := filepath.Base(filepath.Dir(path)); {
		case err != nil || e.IsDir() || dir == "each" || dir == ".relay":
		case dir != "sent" || each.HasRecords(filepath.Dir(path)):
			all = append(all, path)
		}
		return nil
	})
	return all
}

// finish runs each until nothing is left. A walk may miss a moving file, so it checks again afterwards.
func (d *delivery) finish() {
	d.t.Helper()
	for again := true; again; again = len(d.left()) > 0 {
		stop := d.start()
		nodetest.Eventually(d.t, "an empty inbox", func() (bool, string) { return len(d.left()) == 0, fmt.Sprint(d.left(), d.counts()) })
		stop()
	}
}

func (d *delivery) awaitDone(n int) []string {
	d.t.Helper()
	var done []string
	nodetest.Eventually(d.t, "deliveries", func() (bool, string) {
		d.mu.Lock()
		defer d.mu.Unlock()
		done = slices.Clone(d.done)
		return len(done) >= n, fmt.Sprint(done, d.counts())
	})
	return done
}

// counts returns what the node sees.
func (d *delivery) counts() each.Counts {
	c, _ := (&each.Watch{Inbox: d.cfg.Inbox}).Count() // fails while the journal is being created
	return c
}

func (d *delivery) awaitBlocker(cause remote.Cause, part string) {
	d.t.Helper()
	nodetest.Eventually(d.t, "the cause "+string(cause), func() (bool, string) {
		b := d.counts().Blocker
		return b.Cause == cause && strings.Contains(b.Reason+"; "+b.Remedy, part), fmt.Sprintf("%+v", b)
	})
}

func (d *delivery) awaitDead(code remote.Cause) {
	d.t.Helper()
	nodetest.Eventually(d.t, "a dead letter", func() (bool, string) { return d.counts().Dead == 1, fmt.Sprint(d.counts()) })
	must(d.t, each.DeadLetters{Inbox: d.cfg.Inbox}.Each(d.t.Context(), func(dead each.Dead) error {
		if dead.Code != string(code) {
			return fmt.Errorf("got %+v, want the code %s", dead, code)
		}
		return nil
	}))
}

// wantOnServer fails unless the server has exactly these files, and no unfinished upload.
func (d *delivery) wantOnServer(want map[string]string) {
	d.t.Helper()
	got := d.server.Files(d.t)
	delete(got, ".bucket-relay-probe") // stays if each stops during its check
	if !maps.Equal(got, want) || d.server.Uploads() > 0 {
		d.t.Fatalf("the server has %.20q and %d unfinished uploads, want %.20q", sortedPairs(got), d.server.Uploads(), sortedPairs(want))
	}
}

func sortedPairs(files map[string]string) (pairs []string) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		pairs = append(pairs, name, fmt.Sprint(len(files[name]), ":", files[name]))
	}
	return pairs
}

// clearServer removes the delivered files.
func (d *delivery) clearServer() {
	for name := range d.server.Files(d.t) {
		must(d.t, os.RemoveAll(filepath.Join(d.server.Dir, name)))
	}
}
