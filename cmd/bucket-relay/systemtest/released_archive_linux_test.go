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

// archivedClaims has the patterns for the outbox of 0.2.0.
var archivedClaims = map[string]int{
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
		if *updateReleased && rel == previousRelease {
			makeReleased(t)
		}
		info, err := os.Stat(rel.archive())
		if err != nil || info.Size() > maxReleasedArchive {
			t.Fatalf("%+v, %v; want at most %d bytes", info, err, maxReleasedArchive)
		}
		dir := t.TempDir()
		unpackReleased(t, rel, dir)
		groups := []map[string]int{archivedByAll, archivedQueues}
		if rel == "0.2.0" {
			groups = []map[string]int{archivedByAll, archivedClaims}
		}
		if !rel.isBefore("0.7.0") {
			groups = append(groups, archivedCopy, archivedGenerations, archivedFetch, archivedChain, archivedOrder, archivedUpload, archivedS3, archivedSenders)
		}
		if !rel.isBefore("0.8.0") {
			groups = append(groups, archivedTree, archivedClone)
			checkArchivedTexts(t, dir, archivedTreeTexts)
			checkArchivedTexts(t, dir, archivedNodeTexts)
		}
		if !rel.isBefore("0.9.0") {
			checkArchivedTexts(t, dir, archivedConflictTexts)
			checkArchivedTexts(t, dir, archivedRecordTexts)
		}
		if !rel.isBefore("0.10.0") {
			groups = append(groups, archivedPool)
			checkArchivedTexts(t, dir, archivedPoolTexts)
			checkArchivedTexts(t, dir, archivedRefillTexts)
		}
		if rel == "0.10.0" {
			checkArchivedTexts(t, dir, archivedDamageTexts)
		}
		if rel == "0.11.0" { // later workers have no such file
			checkArchivedTexts(t, dir, map[string][]string{releasedWorker + "/config.yaml": {`"max_unfinished"`}})
		}
		if !rel.isBefore("0.11.0") {
			groups = append(groups, archivedFarm, archivedResults)
			checkArchivedTexts(t, dir, archivedFarmTexts)
			checkArchivedTexts(t, dir, archivedFailures(rel))
			checkArchivedTexts(t, dir, archivedResultsTexts)
		}
		if !rel.isBefore("0.12.0") {
			groups = append(groups, archivedJobs)
			checkArchivedTexts(t, dir, archivedJobsTexts)
		}
		for _, patterns := range groups {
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

// makeReleased makes the previous release store every kind of data, and writes the archive.
func makeReleased(t *testing.T) {
	r := newReleasedRelay(newWorld(t), previousRelease, func(id string) []string {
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
	awaitDead(t, up, 6) // one for each file and collector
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
	r.makeHub(t)
	makeReleasedCopy(r.world)
	makeReleasedGenerations(r.world)
	makeReleasedFetch(t, r.world)
	makeReleasedChain(r.world)
	makeReleasedOrder(r.world)
	makeReleasedUpload(r.world)
	makeReleasedS3Fetch(r.world)
	makeReleasedS3Upload(r.world)
	makeReleasedSenders(r.world)
	makeReleasedTree(r.world)
	makeReleasedSelection(r.world)
	makeReleasedRestore(r.world)
	makeReleasedClone(r.world)
	makeReleasedConflict(r.world)
	makeReleasedObstacle(r.world)
	makeReleasedIncomplete(r.world)
	makeReleasedDoubts(r.world)
	makeReleasedFirstStart(r.world)
	makeReleasedPool(r.world)
	makeReleasedCrew(r.world)
	makeReleasedFarm(r.world)
	makeReleasedResults(r.world)
	makeReleasedCancellation(r.world)
	makeReleasedBatch(r.world)
	makeReleasedShelf(r.world)
	makeReleasedUnstaged(r.world)
	r.saveTags(taggedDirs...)
	r.saveInodes()
	r.pack(previousRelease.archive(), func(top string) bool { return slices.Contains(archivedState, top) })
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
	n.bin = previousBinary(r.t)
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

func awaitDead(t *testing.T, n *node, want int) {
	t.Helper()
	nodetest.Within(t, waitLimit, fmt.Sprintf("%d dead letters at %s", want, n.name), func() (bool, string) {
		dead := listDead(t, n)
		return len(dead) == want, fmt.Sprintf("%+v", dead)
	})
}

// retry retries every dead letter with the given name.
func retry(t *testing.T, n *node, name string) {
	t.Helper()
	dead := slices.DeleteFunc(listDead(t, n), func(d deadFile) bool { return d.Name != name })
	if len(dead) == 0 {
		t.Fatalf("%s is not a dead letter", name)
	}
	// The dead letters of one file share its ID.
	if status, body := n.httpDo(http.MethodPost, "/v1/dead/"+dead[0].ID+"/retry", ""); status/100 != 2 {
		t.Fatalf("retry %s: %d %s", name, status, body)
	}
}

// makeCutRetry kills a node just after the retry of a dead letter. Two collectors of the node
// strict reject the file. That node is then stopped, so that the retried file cannot be delivered.
func (r *releasedRelay) makeCutRetry(t *testing.T, strict *node) {
	n := r.released("cut", r.cut)
	n.startReady()
	r.store(r.cut, "half-cut")
	awaitDead(t, n, 2)
	strict.stop()
	retry(t, n, "half-cut")
	n.kill()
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
	member.bin, client.bin = previousBinary(t), previousBinary(t)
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

// archivedState lists the further entries of a main archive.
var archivedState = []string{
	"data-member", "data-client",
	"data-hub", "data-shop",
	"data-copier",
	"data-recovered", "data-superseded",
	"data-origin", "data-middle",
	"data-tree-copier",
	"data-selective", "data-restored", "data-clone",
	"data-south", "data-guarded", "data-registry",
	"data-dispatcher", "data-donor", "data-foreman",
	"data-farmer", releasedWorkersDir, releasedInodesFile,
	"data-batcher", releasedBatchDir, "data-shelf",
}

// taggedDirs lists the directories whose extended attributes are archived.
var taggedDirs = []string{
	"out-origin", "in-middle", "out-middle", "in-senders", "in-contested", "in-donor", "in-taker", "out-taker",
	"out-farmer", releasedWorkersDir, "out-batcher", releasedBatchDir, "out-author", "in-press", "out-press", "in-shelf",
}

// timedDirs lists the directories whose files keep their modification times. All other files are new after unpacking,
// so that they do not expire.
var timedDirs = []string{"in-shelf", "in-replacing", "taken-sent"}

// pack writes an archive of the outboxes, inboxes, copied directories, consumed files and secrets, and of the further
// entries that isState selects. It preserves hard links and symbolic links.
func (w *world) pack(to string, isState func(top string) bool) {
	w.t.Helper()
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err != nil {
		w.t.Fatal(err)
	}
	archive := tar.NewWriter(z)
	first := map[uint64]string{} // path of each file by its inode
	err = filepath.WalkDir(w.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == w.dir {
			return err
		}
		name, err := filepath.Rel(w.dir, path)
		if err != nil {
			return err
		}
		top, _, _ := strings.Cut(name, string(filepath.Separator))
		kind, _, _ := strings.Cut(top, "-")
		isSpool := slices.Contains([]string{"out", "in", "taken", "copied"}, kind)
		isShared := top == releasedHubDir || top == releasedTagsFile
		if !isSpool && !isShared && !isState(top) {
			return nil
		}
		return packEntry(archive, w.dir, name, e, first)
	})
	if err == nil {
		err = archive.Close()
	}
	if err == nil {
		err = z.Close()
	}
	if err == nil {
		err = os.WriteFile(to, packed.Bytes(), 0o644)
	}
	if err != nil {
		w.t.Fatal(err)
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
	if top, _, _ := strings.Cut(name, "/"); slices.Contains(timedDirs, top) {
		h.ModTime, h.Format = info.ModTime(), tar.FormatPAX // only this format has nanoseconds
	}
	if err := archive.WriteHeader(h); err != nil {
		return err
	}
	_, err = archive.Write(body)
	return err
}
