package systemtest

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote/remotetest"
)

var archivedFetch = map[string]int{
	"out-fetch/.fetch/*/versions":   5,
	"out-fetch/.fetch/*/origins":    5,
	"out-fetch/.fetch/*/status":     5,
	"out-fetch/.fetch/*/manifest.*": 4,
	"out-fetch/.fetch/*/*.0":        1,
	"out-fetch/.fetch/*/*.whole":    2,
	"out-fetch/.fetch/*/*.*.*":      1, // a dead letter
	"out-fetch/.fetch/*/seen":       1,
	"taken-fetch/*":                 5,
}

// releasedSources lists the SFTP servers from which the release has fetched into one outbox. The file NAME-first of
// each was delivered, and is still on the server. The fetcher has died while it handled NAME-second.
var releasedSources = []struct {
	name       string
	crashPoint string // "" means that the second file was still settling
	isGone     bool   // the server no longer has the second file
	isDead     bool   // a further round has made it a dead letter
}{
	{name: "settling"},
	{name: "prepared", crashPoint: "F0.prepared"},
	{name: "cut", crashPoint: "F1.read", isGone: true, isDead: true},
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
func (w *world) fetchState(url string) string {
	sum := sha256.Sum256([]byte(url))
	return filepath.Join(w.dir, "out-fetch", ".fetch", fmt.Sprintf("%x", sum[:16]))
}

// moveFetchState rewrites the state of a source for another URL, because a test server's port and directory differ in
// each run. It does not use package fetch, which would convert the state to the current format.
func (w *world) moveFetchState(from, to string) {
	dir := w.fetchState(to)
	mustRename(w.t, w.fetchState(from), dir)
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

func makeReleasedFetch(t *testing.T, w *world) {
	bin := os.Getenv("BUCKET_RELAY_RELEASED_CRASHING")
	for _, s := range releasedSources {
		server := remotetest.FakeSFTP(t, t.TempDir())
		round := func(crashPoint string) {
			w.startFetch(bin, server, crashPoint, "--once", "--settle", "0").awaitEnd(waitLimit)
		}
		w.putPartnerFile(server.Dir, s.name+"-first")
		round("")
		w.putPartnerFile(server.Dir, s.name+"-second")
		if s.crashPoint != "" {
			round(s.crashPoint)
		} else {
			fetcher := w.startFetch(bin, server, "", "--settle", "1h")
			nodetest.Within(t, waitLimit, "the file to be listed", func() (bool, string) {
				_, err := os.Stat(filepath.Join(w.fetchState(server.SFTP.URL), "seen"))
				return err == nil, fetcher.tail()
			})
			fetcher.kill()
		}
		if s.isDead {
			mustRename(t, filepath.Join(server.Dir, s.name+"-second"), filepath.Join(t.TempDir(), "gone"))
			round("")
		}
		w.moveFetchState(server.SFTP.URL, "@"+s.name+"@")
	}
	w.consume(w.mkdir("out-fetch"), "taken-fetch")
}

// The current version finishes each interrupted download, keeps the dead letter, and fetches no file again.
func TestReleasedFetchIsContinued(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, sixthRelease, func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		var want []string
		for _, s := range releasedSources {
			server := remotetest.FakeSFTP(t, t.TempDir())
			w.moveFetchState("@"+s.name+"@", server.SFTP.URL)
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
