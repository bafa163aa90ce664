package systemtest

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// A part is a small additional archive with data that a release's main archive lacks. It exists only for the releases
// that have stored this data in a format of their own.
type part struct {
	name     string
	releases []release
	write    func(*world)
	texts    map[string][]string // see checkArchivedTexts
}

var parts = []part{archivePart, tokensPart, sitesPart, inboxPart, retainedPart, membersPart, resultsPart}

func (p part) path(rel release) string {
	return filepath.Join("testdata", "released", rel.commit()+"-"+p.name+".tar.gz")
}

// forEach runs a test for each release of the part, in a world with the unpacked archive.
func (p part) forEach(t *testing.T, test func(*testing.T, *world)) {
	forReleases(t, p.releases, func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackArchive(t, p.path(rel), w.dir)
		w.restoreTags()
		test(t, w)
	})
}

// TestReleasedPartIsComplete is TestReleasedFixtureIsComplete for the parts.
func TestReleasedPartIsComplete(t *testing.T) {
	t.Parallel()
	for _, p := range parts {
		t.Run(p.name, func(t *testing.T) {
			forReleases(t, p.releases, func(t *testing.T, rel release) {
				if *updateReleased {
					w := newWorld(t)
					p.write(w)
					w.saveTags(".")
					w.pack(p.path(rel), func(top string) bool { return strings.HasPrefix(top, "data-") })
				}
				dir := t.TempDir()
				unpackArchive(t, p.path(rel), dir)
				checkArchivedTexts(t, dir, p.texts)
			})
		})
	}
}

// ownCommand runs a client command with the node's own program, and returns its standard output.
func (n *node) ownCommand(args ...string) string {
	n.w.t.Helper()
	out, _ := runUntilCommitted(n.w.t, func() *exec.Cmd {
		cmd := n.cliCommand(args...)
		cmd.Path = n.bin
		return cmd
	})
	return out
}

// The functions below adapt unpacked data to the test's date and file system.

// expireCertificate removes the certificate from a client node's data directory. A certificate lasts for a month, and a
// test must take the same path on every date.
func (w *world) expireCertificate(dataDir string) {
	w.t.Helper()
	credentials := filepath.Join(dataDir, "client.json")
	w.writeFile(credentials, strings.Replace(mustRead(w.t, credentials), `"certificate"`, `"expired"`, 1))
}

// renewHistory moves the events of a node's history to the present.
func (w *world) renewHistory(n *node) {
	w.t.Helper()
	dir := filepath.Join(n.dataDir(), "history")
	for _, name := range listFiles(w.t, dir) {
		w.renewTimes(filepath.Join(dir, name))
	}
}

// editLedger changes a value in an inbox's ledger without changing its length, and repairs its checksum. The database
// stores a value directly after its key, and a freed page may hold a further copy of both.
func (w *world) editLedger(in *inbox, key []byte, edit func(value []byte)) {
	w.t.Helper()
	path := filepath.Join(in.dir, ".relay", "ledger.db")
	ledger, table := []byte(mustRead(w.t, path)), crc32.MakeTable(crc32.Castagnoli)
	edits := 0
	for start := range ledger {
		record := ledger[start:min(start+4096, len(ledger))]
		if !bytes.HasPrefix(record, key) {
			continue
		}
		for end := len(key) + 1; end+crc32.Size <= len(record); end++ {
			if crc32.Checksum(record[:end], table) == binary.BigEndian.Uint32(record[end:]) {
				edit(record[len(key):end])
				binary.BigEndian.PutUint32(record[end:], crc32.Checksum(record[:end], table))
				edits++
				break
			}
		}
	}
	if edits == 0 {
		w.t.Fatalf("%s has no record with the key %q", path, key)
	}
	w.writeFile(path, string(ledger))
}

// releasedInodesFile holds the inode numbers that the queued files had, by path.
const releasedInodesFile = "inodes.json"

func (w *world) queuedInodes() map[string]uint64 {
	w.t.Helper()
	inodes := map[string]uint64{}
	paths, _ := filepath.Glob(filepath.Join(w.dir, "out-*", ".relay", "queues", "*", "*")) // the pattern is valid
	for _, path := range paths {
		outbox, _, _ := strings.Cut(path, "/.relay/")
		if len(listFiles(w.t, filepath.Join(outbox, ".relay", "jobs"))) == 0 {
			continue
		}
		info, err := os.Lstat(path)
		if err != nil {
			w.t.Fatal(err)
		}
		inodes[strings.TrimPrefix(path, w.dir+"/")] = info.Sys().(*syscall.Stat_t).Ino
	}
	return inodes
}

func (w *world) saveInodes() {
	w.t.Helper()
	text, err := json.Marshal(w.queuedInodes())
	if err != nil {
		w.t.Fatal(err)
	}
	w.writeFile(filepath.Join(w.dir, releasedInodesFile), string(text))
}

// renameJobRecords gives the records in an outbox's .relay/jobs the names that the release would give them now. A name
// is a hash of the position, the inode number and the name of the job's file.
func (w *world) renameJobRecords(out *outbox) {
	w.t.Helper()
	jobs := filepath.Join(out.dir, ".relay", "jobs")
	records := len(listFiles(w.t, jobs))
	if records == 0 {
		return
	}
	var former map[string]uint64
	if err := json.Unmarshal([]byte(mustRead(w.t, filepath.Join(w.dir, releasedInodesFile))), &former); err != nil {
		w.t.Fatal(err)
	}
	for path, inode := range w.queuedInodes() {
		fields := strings.SplitN(filepath.Base(path), ".", 3) // epoch, seq and name
		positions := append(w.recordedPositions(out), fields[0]+"."+fields[1])
		for _, position := range positions {
			record := func(inode uint64) string {
				sum := sha256.Sum256(fmt.Appendf(nil, "1 %s %d  %s", position, inode, fields[2]))
				return filepath.Join(jobs, fmt.Sprintf("%x", sum[:16]))
			}
			if os.Rename(record(former[path]), record(inode)) == nil { // most files have no record
				records--
				break
			}
		}
	}
	if records != 0 {
		w.t.Fatalf("%d records in %s belong to no file", records, jobs)
	}
}

// recordedPositions returns the first ids of an outbox's moved files.
func (w *world) recordedPositions(out *outbox) (positions []string) {
	w.t.Helper()
	dir := filepath.Join(out.dir, ".relay", "positions")
	for _, name := range listFiles(w.t, dir) {
		position, err := os.Readlink(filepath.Join(dir, name))
		if err != nil {
			w.t.Fatal(err)
		}
		positions = append(positions, position)
	}
	return positions
}
