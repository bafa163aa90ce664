package systemtest

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

var archivedFetch = map[string]int{
	"out-fetch/.fetch/*/versions":   6,
	"out-fetch/.fetch/*/origins":    6,
	"out-fetch/.fetch/*/status":     6,
	"out-fetch/.fetch/*/manifest.*": 5,
	"out-fetch/.fetch/*/*.0":        2,
	"out-fetch/.fetch/*/*.new":      1,
	"out-fetch/.fetch/*/*.whole":    2,
	"out-fetch/.fetch/*/*.*.*":      1, // a dead letter
	"out-fetch/.fetch/*/seen":       1,
	"taken-fetch/*":                 6,
}

// releasedSources lists the SFTP servers from which the release has fetched into one outbox. The file NAME-first of
// each was delivered, and is still on the server. The fetcher has died while it handled NAME-second.
var releasedSources = []struct {
	name       string
	crashPoint string // "" means that the second file was still settling
	isGone     bool   // the server no longer has the second file
	isDead     bool   // a further round has made it a dead letter
	isRepeated bool   // a further round has died before the first byte of another download
}{
	{name: "settling"},
	{name: "prepared", crashPoint: "F0.prepared"},
	{name: "cut", crashPoint: "F1.read", isGone: true, isDead: true},
	{name: "repeated", crashPoint: "F1.read", isRepeated: true},
	{name: "staged", crashPoint: "F2.staged", isGone: true},
	{name: "recorded", crashPoint: "F3.recorded"},
}

// partnerTime is the modification time of the files that are exchanged with SFTP servers. The archive stores no times.
var partnerTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// putPartnerFile writes a file that has the same version in every run.
func (w *world) putPartnerFile(dir, name string) {
	w.t.Helper()
	path := filepath.Join(dir, name)
	w.writeFile(path, string(storedBody(name)))
	w.setPartnerTime(path)
}

func (w *world) setPartnerTime(path string) {
	w.t.Helper()
	if err := os.Chtimes(path, partnerTime, partnerTime); err != nil {
		w.t.Fatal(err)
	}
}

// startFetch starts a fetcher for the archived outbox. crashPoint may be "".
func (w *world) startFetch(bin string, server *remotetest.Server, crashPoint string, flags ...string) *process {
	args := []string{"fetch", server.SFTP.URL, "--out", w.mkdir("out-fetch"), "--identity", server.SFTP.Identity, "--known-hosts", server.SFTP.KnownHosts}
	return startProcess(w.t, filepath.Join(w.dir, "fetch.log"), bin, []string{"BUCKET_RELAY_CRASH=" + crashPoint}, append(args, flags...)...)
}

// fetchState returns the directory with the state of a source.
func (w *world) fetchState(out, url string) string {
	sum := sha256.Sum256([]byte(url))
	return filepath.Join(w.dir, out, ".fetch", fmt.Sprintf("%x", sum[:16]))
}

// moveFetchState rewrites the state of a source for another URL, because a test server's port and directory differ in
// each run. It does not use package fetch, which would convert the state to the current format.
func (w *world) moveFetchState(out, from, to string) {
	dir := w.fetchState(out, to)
	mustRename(w.t, w.fetchState(out, from), dir)
	checksummedLine := regexp.MustCompile(`(?m)^[0-9a-f]{8} .*` + regexp.QuoteMeta(to) + `.*$`)
	for _, name := range listFiles(w.t, dir) {
		path := filepath.Join(dir, name)
		moved := strings.ReplaceAll(mustRead(w.t, path), from, to)
		w.writeFile(path, checksummedLine.ReplaceAllStringFunc(moved, func(line string) string {
			_, text, _ := strings.Cut(line, " ")
			return fmt.Sprintf("%08x %s", crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli)), text)
		}))
	}
}

// killFetchAt kills a fetcher when its state has a file that matches a pattern.
func (w *world) killFetchAt(fetcher *process, server *remotetest.Server, pattern string) {
	nodetest.Within(w.t, waitLimit, "the file "+pattern, func() (bool, string) {
		found, err := filepath.Glob(filepath.Join(w.fetchState("out-fetch", server.SFTP.URL), pattern))
		return err == nil && len(found) > 0, fetcher.tail()
	})
	fetcher.kill()
}

func makeReleasedFetch(t *testing.T, w *world) {
	done := make(chan struct{})
	defer close(done)
	bin := os.Getenv("BUCKET_RELAY_RELEASED_CRASHING")
	for _, s := range releasedSources {
		var hangs atomic.Bool
		server := remotetest.FakeSFTPWith(t, t.TempDir(), remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
			if hangs.Load() && r.Method == "Get" {
				<-done
			}
			return nil
		}})
		round := func(crashPoint string) {
			w.startFetch(bin, server, crashPoint, "--once", "--settle", "0").awaitEnd(waitLimit)
		}
		w.putPartnerFile(server.Dir, s.name+"-first")
		round("")
		w.putPartnerFile(server.Dir, s.name+"-second")
		if s.crashPoint != "" {
			round(s.crashPoint)
		} else {
			w.killFetchAt(w.startFetch(bin, server, "", "--settle", "1h"), server, "seen")
		}
		if s.isRepeated {
			hangs.Store(true)
			w.killFetchAt(w.startFetch(bin, server, "", "--once", "--settle", "0"), server, "*.new")
		}
		if s.isDead {
			mustRename(t, filepath.Join(server.Dir, s.name+"-second"), filepath.Join(t.TempDir(), "gone"))
			round("")
		}
		w.moveFetchState("out-fetch", server.SFTP.URL, "@"+s.name+"@")
	}
	w.consume(w.mkdir("out-fetch"), "taken-fetch")
}

// The current version finishes each interrupted download, keeps the dead letter, and fetches no file again.
func TestReleasedFetchIsContinued(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.7.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		var want []string
		for _, s := range releasedSources {
			server := remotetest.FakeSFTP(t, t.TempDir())
			w.moveFetchState("out-fetch", "@"+s.name+"@", server.SFTP.URL)
			want = append(want, s.name+"-first", s.name+"-second")
			w.putPartnerFile(server.Dir, s.name+"-first")
			if !s.isGone {
				w.putPartnerFile(server.Dir, s.name+"-second")
			}
			settle := "0"
			if s.crashPoint == "" {
				settle = "6s" // with 5 s or less, a fetcher does not read the stored times
			}
			for range 2 {
				fetcher := w.startFetch(relayBinary(t), server, "", "--once", "--settle", settle)
				if state := fetcher.awaitEnd(waitLimit); !state.Success() {
					t.Fatalf("source %s: %v\n%s", s.name, state, fetcher.tail())
				}
			}
		}
		if left, err := filepath.Glob(filepath.Join(w.dir, "out-fetch/.fetch/*/*.new")); err != nil || len(left) > 0 {
			t.Errorf("repeated downloads remain: %q, %v", left, err)
		}

		in := w.inbox("fetched", "fetched")
		n := w.node("fetch", w.outbox("fetch", "fetched"), in)
		n.startReady()
		n.awaitMatch("trace staged-first", `sftp://`)
		awaitDead(t, n, 1)
		retry(t, n, "cut-second")
		arrived := readInboxesOf(t, []string{in.dir, w.mkdir("taken-fetch")}, identifyStored, nil)
		awaitPending(t, []recipient{{reader: arrived, due: want}})
		n.awaitQueued("fetch", 0)
		arrived.checkIDs(want...)
	})
}
