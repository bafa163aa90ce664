package systemtest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

var updateReleased = flag.Bool("update", false, "rewrite the archives of the releases; see testdata/released/make.sh")

// maxReleasedArchive limits the size of an archive in the repository, in bytes.
const maxReleasedArchive = 300 << 10

// archivedByAll maps patterns to the minimum number of matching files in every archive.
var archivedByAll = map[string]int{
	"out-out/*.json":                         110, // not claimed
	"out-marked/.relay/done/*":               1,   // a .done file whose file is being claimed
	"out-marked/*":                           3,
	"taken-a1/*":                             80,
	"taken-o1/one-*":                         1, // the responses were lost
	"taken-p?/*":                             20,
	"taken-h1/*":                             3,
	"in-l1/.relay/stage/*":                   1, // a part of an upload
	"in-*/.relay/ledger.db":                  4,
	"data-member/raft/snapshots/*/state.bin": 1,
	"data-*/node.json":                       2,
	"data-*/table.json":                      2,
	"data-*/collectors.json":                 2,
}

// archivedBy adds the patterns that depend on a release's outbox layout.
var archivedBy = map[release]map[string]int{
	firstRelease: {
		"out-out/.relay/claimed/*.all-*":       60, // a1 has them
		"out-out/.relay/claimed/*.both-*":      20,
		"out-out/.relay/claimed/*.old-*":       5,
		"out-out/.relay/claimed/@o1/*.one-*":   1,
		"out-out/.relay/claimed/@k?/*.key-*":   40,
		"out-out/.relay/claimed/@h[23]/*":      2, // a retried dead letter
		"out-out/.relay/dead/*.none-dead.json": 1,
		"out-out/.relay/dead/*.json.json":      1,
		"out-out/.relay/dead/*.half-dead":      1,
		"out-cut/.relay/dead/.retry.*":         1, // a retry in progress
		"out-cut/.relay/claimed/@h2/*":         1,
		"out-marked/.relay/claimed/*":          2,
		"out-member/.relay/claimed/*":          5,
		"out-client/.relay/claimed/@*/*":       5,
	},
	secondRelease:  archivedQueues,
	thirdRelease:   archivedQueues,
	fourthRelease:  archivedQueues,
	fifthRelease:   archivedQueues,
	sixthRelease:   archivedQueues,
	seventhRelease: archivedQueues,
	eighthRelease:  archivedQueues,
	ninthRelease:   archivedQueues,
	tenthRelease:   archivedQueues,
}

// archivedQueues has the patterns for an outbox with one directory per queue.
var archivedQueues = map[string]int{
	"out-out/.relay/queues/all@a2/*.all-*":       60, // a1 has them
	"out-out/.relay/queues/all@a2/*.both-*":      20,
	"out-out/.relay/queues/old@*/*.old-*":        5,
	"out-out/.relay/queues/one@o1/*.one-*":       1,
	"out-out/.relay/queues/key@*/*.key-*":        40,
	"out-out/.relay/queues/half@h[23]/*":         2,  // a retried dead letter
	"out-out/.relay/shared/*":                    80, // files for several collectors
	"out-out/.relay/dead/none@n1/*.none-dead*":   4,  // two files and their reasons
	"out-out/.relay/dead/half@h[23]/*.half-dead": 4,
	"out-cut/.relay/queues/half@h[23]/*":         2,
	"out-marked/.relay/queues/*/*":               2,
	"out-member/.relay/queues/*/*":               5,
	"out-client/.relay/queues/*/*":               5,
}

// TestReleasedFixtureIsComplete checks that each archive contains every kind of data that its
// release can leave behind, because the content depends on timing when the archive is
// written. With -update, the test writes the archive first.
func TestReleasedFixtureIsComplete(t *testing.T) {
	forEachRelease(t, func(t *testing.T, rel release) {
		if *updateReleased {
			makeReleased(t, rel)
		}
		info, err := os.Stat(rel.archive())
		if err != nil || info.Size() > maxReleasedArchive {
			t.Fatalf("%+v, %v; want at most %d bytes", info, err, maxReleasedArchive)
		}
		dir := t.TempDir()
		unpackReleased(t, rel, dir)
		parts := []map[string]int{archivedByAll, archivedBy[rel]}
		if !rel.isBefore(sixthRelease) {
			parts = append(parts, archivedCopy, archivedGenerations, archivedFetch, archivedChain, archivedOrder, archivedUpload, archivedS3, archivedSenders)
		}
		if !rel.isBefore(seventhRelease) {
			parts = append(parts, archivedTree, archivedClone)
			checkArchivedTexts(t, dir, archivedTreeTexts)
			checkArchivedTexts(t, dir, archivedNodeTexts)
		}
		if !rel.isBefore(eighthRelease) {
			checkArchivedTexts(t, dir, archivedConflictTexts)
			checkArchivedTexts(t, dir, archivedRecordTexts)
		}
		if !rel.isBefore(ninthRelease) {
			parts = append(parts, archivedPool)
			checkArchivedTexts(t, dir, archivedPoolTexts)
			checkArchivedTexts(t, dir, archivedRefillTexts)
		}
		if rel == ninthRelease {
			checkArchivedTexts(t, dir, archivedDamageTexts)
		}
		if rel == tenthRelease { // later workers have no such file
			checkArchivedTexts(t, dir, map[string][]string{releasedWorker + "/config.yaml": {`"max_unfinished"`}})
		}
		if !rel.isBefore(tenthRelease) {
			parts = append(parts, archivedFarm, archivedResults)
			checkArchivedTexts(t, dir, archivedFarmTexts)
			checkArchivedTexts(t, dir, archivedResultsTexts)
		}
		for _, patterns := range parts {
			for pattern, least := range patterns {
				found, err := filepath.Glob(filepath.Join(dir, pattern))
				if err != nil || len(found) < least {
					t.Errorf("%s: %d, %v; want at least %d", pattern, len(found), err, least)
				}
			}
		}
	})
}

// checkArchivedTexts checks that the files of each pattern contain some texts, such as the names of optional fields.
func checkArchivedTexts(t *testing.T, dir string, texts map[string][]string) {
	t.Helper()
	for pattern, wanted := range texts {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range wanted {
			if !slices.ContainsFunc(found, func(path string) bool { return strings.Contains(mustRead(t, path), text) }) {
				t.Errorf("%s: none of %d files contains %s", pattern, len(found), text)
			}
		}
	}
}

// makeReleased makes a release store every kind of data, and writes the archive.
func makeReleased(t *testing.T, rel release) {
	r := newReleasedRelay(newWorld(t), rel, func(id string) []string {
		if id == "h2" || id == "h3" || id == "n1" {
			return []string{"max_file_size: 100"}
		}
		return nil
	})
	r.out.nexthop = "[ " + releasedRules + ", " + oldRule + " ]"
	newFaultProxy(t, r.ins["o1"], func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		if f.hits.Load() == 1 {
			f.proxy.ServeHTTP(w, r) // the first request must succeed, so that the uploader sends batches
			return
		}
		faults["lost-response"](f, w, r)
	})
	online := r.released("here", r.inboxes("a1", "o1", "p1", "p2", "h1", "l1")...)
	strict := r.released("strict", r.inboxes("h2", "h3", "n1")...)
	up := r.released("up", r.out)
	startAll(online, strict, up)
	r.store(r.out, storedOf("all-", "one-", "key-", "both-", "old-")...)
	r.store(r.out, "half-dead", "half-retried", "none-dead.json", "none-dead")
	r.awaitStored(84, "a1")
	r.awaitStored(20, "p1", "p2")
	r.awaitStored(3, "o1")
	awaitDead(t, up, 2+2*rel.deadLetters(2))
	r.makeCutRetry(t, strict)
	retry(t, up, "half-retried")
	nodetest.Within(t, waitLimit, "everything is claimed", func() (bool, string) {
		waiting := r.out.waiting()
		return len(waiting) == 0, fmt.Sprintf("%q", waiting)
	})
	up.kill()
	r.store(r.out, storedOf("all-new-", "one-new-", "key-new-", "both-new-")...)
	r.makeMarked()
	storeLedger(t, r.ins["l1"])
	online.stop()
	for id, in := range r.ins {
		r.consume(in.dir, "taken-"+id)
	}
	r.makeNetwork(t)
	if !rel.isBefore(fifthRelease) {
		r.makeHub(t)
	}
	if !rel.isBefore(sixthRelease) {
		makeReleasedCopy(r.world, rel)
		makeReleasedGenerations(r.world, rel)
		makeReleasedFetch(t, r.world)
		makeReleasedChain(r.world, rel)
		makeReleasedOrder(r.world, rel)
		makeReleasedUpload(r.world, rel)
		makeReleasedS3Fetch(r.world)
		makeReleasedS3Upload(r.world, rel)
		makeReleasedSenders(r.world, rel)
	}
	if !rel.isBefore(seventhRelease) {
		makeReleasedTree(r.world, rel)
		makeReleasedSelection(r.world, rel)
		makeReleasedRestore(r.world, rel)
		makeReleasedClone(r.world, rel)
	}
	if !rel.isBefore(eighthRelease) {
		makeReleasedConflict(r.world, rel)
		makeReleasedObstacle(r.world, rel)
		makeReleasedIncomplete(r.world, rel)
		makeReleasedDoubts(r.world, rel)
		makeReleasedFirstStart(r.world, rel)
	}
	if !rel.isBefore(ninthRelease) {
		makeReleasedPool(r.world, rel)
		makeReleasedCrew(r.world, rel)
	}
	if rel == ninthRelease {
		makeReleasedDamage(r.world, rel)
	}
	if !rel.isBefore(tenthRelease) {
		makeReleasedFarm(r.world, rel)
		makeReleasedResults(r.world, rel)
		makeReleasedCancellation(r.world, rel)
	}
	if !rel.isBefore(sixthRelease) {
		r.saveTags()
	}
	r.pack()
}

// consume moves the files of an inbox or outbox to another directory of the world.
func (w *world) consume(dir, to string) {
	w.t.Helper()
	names, err := listNames(dir)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, name := range names {
		if !strings.HasPrefix(name, ".") {
			mustRename(w.t, filepath.Join(dir, name), filepath.Join(w.mkdir(to), name))
		}
	}
}

// released adds a node of the released version.
func (r *releasedRelay) released(name string, spools ...any) *node {
	r.t.Helper()
	n := r.node(name, spools...)
	n.bin = r.release.binary(r.t)
	return n
}

// awaitStored waits until the collectors have n files in total.
func (r *releasedRelay) awaitStored(n int, ids ...string) {
	r.t.Helper()
	nodetest.Within(r.t, waitLimit, fmt.Sprintf("%d files at %q", n, ids), func() (bool, string) {
		all := 0
		for _, id := range ids {
			names, err := listNames(r.ins[id].dir)
			if err != nil {
				return false, err.Error()
			}
			all += len(names) - 1 // .relay
		}
		return all >= n, fmt.Sprintf("%d files", all)
	})
}

// deadLetters returns how many dead letters the release lists for a file that several collectors rejected.
func (r release) deadLetters(collectors int) int {
	if r == firstRelease {
		return 1
	}
	return collectors
}

func awaitDead(t *testing.T, n *node, want int) {
	t.Helper()
	nodetest.Within(t, waitLimit, fmt.Sprintf("%d dead letters at %s", want, n.name), func() (bool, string) {
		dead := listDead(t, n)
		return len(dead) == want, fmt.Sprintf("%+v", dead)
	})
}

// retry retries every dead letter with the given name. The node may reach a crash point.
func retry(t *testing.T, n *node, name string) {
	t.Helper()
	dead := slices.DeleteFunc(listDead(t, n), func(d deadFile) bool { return d.Name != name })
	if len(dead) == 0 {
		t.Fatalf("%s is not a dead letter", name)
	}
	// The dead letters of one file share its ID.
	if status, body := n.httpDo(http.MethodPost, "/v1/dead/"+dead[0].ID+"/retry", ""); status/100 != 2 && status != 0 {
		t.Fatalf("retry %s: %d %s", name, status, body)
	}
}

// makeCutRetry leaves an interrupted retry of a dead letter on disk. Two collectors of the node
// strict reject the file. That node is then stopped, so that the retried file cannot be delivered.
// Release 0.2.0 dies at a crash point after it has claimed the file for one of the two collectors.
// Later releases have no crash point there and are killed after the retry.
func (r *releasedRelay) makeCutRetry(t *testing.T, strict *node) {
	n := r.node("cut", r.cut)
	n.bin = os.Getenv("BUCKET_RELAY_RELEASED_CRASHING")
	n.startReady()
	r.store(r.cut, "half-cut")
	awaitDead(t, n, r.release.deadLetters(2))
	strict.stop()
	if r.release != firstRelease {
		retry(t, n, "half-cut")
		n.kill()
		return
	}
	n.stop()
	n.startReady("BUCKET_RELAY_CRASH=U8.retry-linked")
	retry(t, n, "half-cut")
	n.awaitEnd(waitLimit)
}

// makeMarked leaves four files in the done-file outbox. Two are claimed, and one of them still has
// its .done file. The third is marked as complete, and the fourth is not.
func (r *releasedRelay) makeMarked() {
	n := r.node("marked", r.marked)
	n.bin = os.Getenv("BUCKET_RELAY_RELEASED_CRASHING")
	n.startReady()
	r.store(r.marked, "mark-claimed")
	r.writeFile(filepath.Join(r.marked.dir, "mark-claimed.done"), "")
	r.marked.awaitClaimed(1)
	n.stop()
	n.startReady("BUCKET_RELAY_CRASH=U1.done-marker")
	r.store(r.marked, "mark-cut")
	r.writeFile(filepath.Join(r.marked.dir, "mark-cut.done"), "")
	n.awaitEnd(waitLimit)
	r.store(r.marked, "mark-ready", "mark-unfinished")
	r.writeFile(filepath.Join(r.marked.dir, "mark-ready.done"), "")
}

// makeNetwork leaves a network of one member and one client. Each has queued files for the other.
func (r *releasedRelay) makeNetwork(t *testing.T) {
	member, client := r.releasedNetwork()
	member.bin, client.bin = r.release.binary(t), r.release.binary(t)
	member.startReady()
	for name, body := range releasedNetworkClusters {
		if status, response := member.httpDo(http.MethodPut, "/v1/clusters/"+name, body); status/100 != 2 {
			t.Fatalf("cluster %s: %d %s", name, status, response)
		}
	}
	// Raft has a snapshot, and log entries after it.
	_, snapshot := member.httpGet("/v1/snapshot")
	if status, response := member.httpDo(http.MethodPut, "/v1/snapshot", snapshot); status/100 != 2 {
		t.Fatalf("restore: %d %s", status, response)
	}
	client.startReady()
	nodetest.Within(t, waitLimit, "both collectors", func() (bool, string) {
		table := client.table()
		return len(table.Clusters["to-client"].Collectors)+len(table.Clusters["to-member"].Collectors) == 2, fmt.Sprintf("%+v", table)
	})
	awaitEqualTables(t, waitLimit, member, client)
	client.kill()
	r.store(member.outboxes[0], storedNames("old-")...)
	member.outboxes[0].awaitClaimed(5)
	member.kill()
	client.start()
	r.store(client.outboxes[0], storedNames("old-")...)
	client.outboxes[0].awaitClaimed(5)
	client.kill()
}

// archivedState lists the entries of a world that are archived beside the outboxes, inboxes, copied directories and
// consumed files.
var archivedState = []string{
	"data-member", "data-client",
	"data-hub", "data-shop", releasedHubDir,
	"data-copier",
	"data-recovered", "data-superseded",
	"data-origin", "data-middle", releasedTagsFile,
	"data-tree-copier",
	"data-selective", "data-restored", "data-clone",
	"data-south", "data-guarded", "data-registry",
	"data-dispatcher", "data-donor", "data-foreman",
	"data-farmer", releasedWorkersDir,
}

// pack writes the archive. It preserves hard links and symbolic links.
func (r *releasedRelay) pack() {
	r.t.Helper()
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err != nil {
		r.t.Fatal(err)
	}
	archive := tar.NewWriter(z)
	first := map[uint64]string{} // path of each file by its inode
	err = filepath.WalkDir(r.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == r.dir {
			return err
		}
		name, err := filepath.Rel(r.dir, path)
		if err != nil {
			return err
		}
		top, _, _ := strings.Cut(name, string(filepath.Separator))
		kind, _, _ := strings.Cut(top, "-")
		isSpool := slices.Contains([]string{"out", "in", "taken", "copied"}, kind)
		if !isSpool && !slices.Contains(archivedState, top) {
			return nil
		}
		return packEntry(archive, r.dir, name, e, first)
	})
	if err == nil {
		err = archive.Close()
	}
	if err == nil {
		err = z.Close()
	}
	if err == nil {
		err = os.WriteFile(r.release.archive(), packed.Bytes(), 0o644)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

func packEntry(archive *tar.Writer, dir, name string, e fs.DirEntry, first map[uint64]string) error {
	info, err := e.Info()
	if err != nil {
		return err
	}
	h := &tar.Header{Name: name, Mode: int64(info.Mode().Perm())}
	if e.IsDir() {
		h.Name, h.Typeflag = name+"/", tar.TypeDir
		return archive.WriteHeader(h)
	}
	inode := info.Sys().(*syscall.Stat_t).Ino
	if h.Linkname = first[inode]; h.Linkname != "" {
		h.Typeflag = tar.TypeLink
		return archive.WriteHeader(h)
	}
	first[inode] = name
	if e.Type() == fs.ModeSymlink {
		h.Typeflag = tar.TypeSymlink
		if h.Linkname, err = os.Readlink(filepath.Join(dir, name)); err != nil {
			return err
		}
		return archive.WriteHeader(h)
	}
	body, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	if utf8.Valid(body) { // a binary format would not survive a path of another length
		body = bytes.ReplaceAll(body, []byte(dir), []byte(worldPlaceholder))
	}
	if bytes.Contains(body, []byte(dir)) {
		return fmt.Errorf("%s holds a path of this machine", name)
	}
	h.Typeflag, h.Size = tar.TypeReg, int64(len(body))
	if err := archive.WriteHeader(h); err != nil {
		return err
	}
	_, err = archive.Write(body)
	return err
}
