package systemtest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// The tests of data that a release left on disk are in these files:
//
//   - testdata/released/<release>.tar.gz holds what the nodes of a release stored;
//   - released_archive_linux_test.go writes those archives, with -update;
//   - released_fixture_test.go lists the files that the nodes were given, and unpacks an archive;
//   - released_spools_test.go and released_network_test.go start the current version on that data;
//   - released_hub_linux_test.go writes and tests the hub that the archives have since 0.6.0;
//   - released_stored_*_linux_test.go write and test the data that they have since 0.7.0 or later;
//   - released_part*_linux_test.go write and test testdata/released/<release>-<part>.tar.gz, which add to an archive.
//
// The archive of a release never changes once the next release is out, so the writer is only for the previous release.
//
// The tests check what arrives and what a node reports. They do not depend on the current
// layout of an outbox, which may change.

// worldPlaceholder replaces the world's directory in the archive.
const worldPlaceholder = "@world@"

// releasedRelay is the static relay in the archive. It has three outboxes and a collector for each
// kind of pending file. Consumed files are in taken-<collector>.
type releasedRelay struct {
	*world
	release release // stored the data
	out     *outbox // of most files
	marked  *outbox // ready: done-file
	cut     *outbox // its node died during or just after the retry of a dead letter
	ins     map[string]*inbox
}

// releasedClusters lists the collectors by cluster. When the archive was written, a2, o2, k1 and k2
// were down, the responses of o1 were lost, and h2, h3 and n1 rejected large files. The files named
// both-* go to the clusters "all" and "pair". They have been delivered to "pair" and still wait for
// a2.
var releasedClusters = []struct {
	name    string
	mode    []string
	members []string
}{
	{"all", nil, []string{"a1", "a2"}},
	{"one", []string{"mode: one"}, []string{"o1", "o2"}},
	{"pair", []string{"mode: one"}, []string{"p1", "p2"}},
	{"key", []string{"mode: key", `key: '^key-(\d)'`}, []string{"k1", "k2"}},
	{"half", nil, []string{"h1", "h2", "h3"}},
	{"none", nil, []string{"n1"}},
	{"old", nil, []string{"x1"}},
	{"marked", nil, []string{"d1"}},
	{"ledger", nil, []string{"l1"}},
}

const releasedRules = `{ match: '^all-', cluster: all }, { match: '^one-', cluster: one }, { match: '^key-', cluster: key },` +
	` { match: '^both-', cluster: [ all, pair ] }, { match: '^half-', cluster: half }, { match: '^none-', cluster: none }`

// oldRule was in effect when the archive was written, and is absent when the tests start.
const oldRule = `{ match: '^old-', cluster: old }`

// newReleasedRelay configures the relay's outboxes and inboxes, without nodes.
func newReleasedRelay(w *world, rel release, options func(id string) []string) *releasedRelay {
	w.t.Helper()
	r := &releasedRelay{world: w, release: rel, ins: map[string]*inbox{}}
	for _, c := range releasedClusters {
		r.cluster(c.name, c.mode...)
		for _, id := range c.members {
			r.ins[id] = r.inbox(id, c.name, options(id)...)
			r.mkdir("taken-" + id)
		}
	}
	r.out, r.cut = r.outbox("out", "all"), r.outbox("cut", "half")
	r.marked = r.outbox("marked", "marked", "ready: done-file")
	r.out.nexthop = "[ " + releasedRules + " ]"
	return r
}

// openReleasedRelay unpacks the relay.
func openReleasedRelay(w *world, rel release) *releasedRelay {
	w.t.Helper()
	r := newReleasedRelay(w, rel, func(string) []string { return nil })
	unpackReleased(w.t, rel, r.dir)
	return r
}

// inboxes returns some of the relay's inboxes, for a node.
func (r *releasedRelay) inboxes(ids ...string) (ins []any) {
	for _, id := range ids {
		ins = append(ins, r.ins[id])
	}
	return ins
}

// read starts one reader for the collectors' inboxes and their consumed files.
func (r *releasedRelay) read(ids ...string) *reader {
	r.t.Helper()
	var dirs []string
	for _, id := range ids {
		dirs = append(dirs, r.ins[id].dir, filepath.Join(r.dir, "taken-"+id))
	}
	return readInboxesOf(r.t, dirs, identifyStored, nil)
}

// storedNames returns the names of one group of archived files. Files of the "new" groups entered
// the outbox after its node had stopped.
func storedNames(group string) (names []string) {
	counts := map[string]int{
		"all-": 60, "one-": 40, "key-": 40, "both-": 20, "old-": 5,
		"all-new-": 50, "one-new-": 30, "key-new-": 30, "both-new-": 10,
	}
	for i := range counts[group] {
		name := fmt.Sprintf("%s%03d.json", group, i)
		if strings.HasPrefix(group, "key-") {
			name = strings.Replace(name, "key-", fmt.Sprintf("key-%d-", i%7), 1)
		}
		names = append(names, name)
	}
	if strings.HasPrefix(group, "all-") {
		names = append(names, group+" with blanks & 'quotes'.txt", group+"Grüße-漢字-\U0001F4E6.json", group+"#50%25?.json",
			group+strings.Repeat("x", 200-len(group)))
	}
	return names
}

// storedOf lists the files of several groups.
func storedOf(groups ...string) (names []string) {
	for _, g := range groups {
		names = append(names, storedNames(g)...)
	}
	return names
}

// storedBody returns the content of a stored file. It is the file's name, padded for some groups so
// that a collector with a size limit rejects the file.
func storedBody(name string) []byte {
	body := name + "\n"
	if strings.HasPrefix(name, "half-") || strings.HasPrefix(name, "none-") {
		body += strings.Repeat(".", 300)
	}
	return []byte(body)
}

// identifyStored identifies a stored file by its content.
func identifyStored(_ string, body []byte) (string, error) {
	name, _, ok := strings.Cut(string(body), "\n")
	if !ok || !bytes.Equal(body, storedBody(name)) {
		return "", fmt.Errorf("%d bytes that were never stored: %.80q", len(body), body)
	}
	return name, nil
}

// store puts files into an outbox as a service does.
func (w *world) store(out *outbox, names ...string) {
	w.t.Helper()
	p := newProducer(w.t, out.dir, nil)
	for _, name := range names {
		p.rename(name, storedBody(name))
	}
}

// unpackReleased unpacks the main archive of a release into the directory of a world.
func unpackReleased(t testing.TB, rel release, dir string) {
	t.Helper()
	if runtime.GOOS == "windows" || runtime.GOOS != "linux" && rel != "0.2.0" {
		t.Skip("the archive was written on Linux") // from 0.3.0 on, unpacking needs hard links to symbolic links
	}
	unpackArchive(t, rel.archive(), dir)
}

func unpackArchive(t testing.TB, path, dir string) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	plain, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for archive := tar.NewReader(plain); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err == nil {
			err = unpackEntry(dir, h, archive)
		}
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
}

// unpackEntry makes one file, directory or link.
func unpackEntry(dir string, h *tar.Header, content io.Reader) error {
	if !filepath.IsLocal(h.Name) {
		return fmt.Errorf("%q is outside the archive's directory", h.Name)
	}
	path := filepath.Join(dir, h.Name)
	switch h.Typeflag {
	case tar.TypeDir:
		return os.MkdirAll(path, 0o750)
	case tar.TypeSymlink:
		return os.Symlink(h.Linkname, path)
	case tar.TypeLink:
		return os.Link(filepath.Join(dir, h.Linkname), path)
	}
	body, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path, relocate(h.Name, body, dir), h.FileInfo().Mode()); err != nil {
		return err
	}
	if h.ModTime.Unix() <= 0 { // the archive has no time for most files
		return nil
	}
	return os.Chtimes(path, h.ModTime, h.ModTime)
}

// servedBytes is the size to which each pads its file "served".
const servedBytes = 8192

// relocate puts the world's directory into an archived file, and repairs a size or checksums that depend on that path.
func relocate(name string, body []byte, dir string) []byte {
	body = bytes.ReplaceAll(body, []byte(worldPlaceholder), []byte(dir))
	switch {
	case strings.HasSuffix(name, "/.relay/each/served"):
		return append(body, bytes.Repeat([]byte("\n"), servedBytes)...)[:servedBytes]
	case strings.HasSuffix(name, "/.relay/each/outputs"):
		var log []byte
		for line := range bytes.SplitSeq(body, []byte("\n")) {
			if _, text, hasChecksum := bytes.Cut(line, []byte(" ")); hasChecksum {
				log = fmt.Appendf(log, "%08x %s\n", crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)), text)
			}
		}
		return log
	}
	return body
}
