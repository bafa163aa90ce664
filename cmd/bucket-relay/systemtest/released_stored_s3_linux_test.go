package systemtest

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

const (
	// releasedS3Input is the file whose multipart upload the release's `each --to` had started when it was killed.
	releasedS3Input = "in-s3/.relay/each/try/1/large"
	// releasedS3Upload has the id of that upload, as the store saw it.
	releasedS3Upload = "taken-s3-upload/id"
	// twoPartBytes is the smallest size that needs a multipart upload.
	twoPartBytes = 8<<20 + 1
)

var archivedS3 = map[string]int{
	"out-s3/.fetch/*/versions":   1,
	"out-s3/.fetch/*/manifest.*": 1,
	"out-s3/.fetch/*/*.whole":    1,
	"taken-s3/*":                 2,
	releasedS3Input:              1,
	"in-s3/.relay/each/sent/log": 1,
	releasedS3Upload:             1,
}

// fetchS3 runs one round of a fetcher. crashPoint may be "".
func (w *world) fetchS3(bin string, store *remotetest.Server, crashPoint string) {
	w.t.Helper()
	fetcher := startProcess(w.t, filepath.Join(w.dir, "fetch-s3.log"), bin, []string{"BUCKET_RELAY_CRASH=" + crashPoint},
		"fetch", store.S3.URL, "--endpoint", store.S3.Endpoint, "--out", w.mkdir("out-s3"), "--once")
	if state := fetcher.awaitEnd(waitLimit); !state.Success() && crashPoint == "" {
		w.t.Fatalf("%v\n%s", state, fetcher.tail())
	}
}

// s3Source returns the URL under which a fetcher keeps its state.
func s3Source(store *remotetest.Server) string { return "s3://orders@" + store.Proxy.Address + "/in/" }

// storeWithObjects starts a store that has the named objects.
func (w *world) storeWithObjects(names ...string) *remotetest.Server {
	store := remotetest.FakeS3(w.t, w.t.TempDir())
	if err := os.MkdirAll(store.Dir, 0o755); err != nil {
		w.t.Fatal(err)
	}
	for _, name := range names {
		w.putPartnerFile(store.Dir, name)
	}
	return store
}

func makeReleasedS3Fetch(w *world) {
	bin, store := os.Getenv("BUCKET_RELAY_RELEASED_CRASHING"), w.storeWithObjects("kept", "changed")
	w.fetchS3(bin, store, "")
	w.putPartnerFile(store.Dir, "staged")
	w.fetchS3(bin, store, "F2.staged")
	w.moveFetchState("out-s3", s3Source(store), "@s3@")
	w.consume(w.mkdir("out-s3"), "taken-s3")
}

// The current version publishes the staged file, whose object is gone. It recognizes the other objects by their ETags.
func TestReleasedS3FetchIsContinued(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.7.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		store := w.storeWithObjects("kept", "CHANGED")
		mustRename(t, filepath.Join(store.Dir, "CHANGED"), filepath.Join(store.Dir, "changed")) // the same size and time
		w.moveFetchState("out-s3", "@s3@", s3Source(store))
		for range 2 {
			w.fetchS3(relayBinary(t), store, "")
		}
		w.consume(w.mkdir("out-s3"), "fetched")
		readInboxOf(t, w.mkdir("fetched"), identifyStored, nil).checkIDs("staged", "CHANGED")
	})
}

func (w *world) startS3Upload(bin string, store *remotetest.Server) *process {
	return startProcess(w.t, filepath.Join(w.dir, "upload-s3.log"), bin, nil,
		"each", w.mkdir("in-s3"), "--to", store.S3.URL, "--endpoint", store.S3.Endpoint)
}

func makeReleasedS3Upload(w *world) {
	var id atomic.Pointer[string]
	killed := make(chan struct{})
	defer close(killed)
	store := remotetest.FakeS3With(w.t, w.t.TempDir(), func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Get("partNumber") != "2" {
			return false
		}
		id.Store(new(r.URL.Query().Get("uploadId")))
		<-killed
		return true
	})
	input := filepath.Join(w.mkdir("in-s3"), "large")
	w.writeFile(input, strings.Repeat(".", twoPartBytes))
	w.setPartnerTime(input)
	each := w.startS3Upload(previousBinary(w.t), store)
	nodetest.Within(w.t, waitLimit, "the second part", func() (bool, string) { return id.Load() != nil, each.tail() })
	each.kill()
	w.mkdir(filepath.Dir(releasedS3Upload))
	w.writeFile(filepath.Join(w.dir, releasedS3Upload), *id.Load())
}

// Only the stored progress has the id of the unfinished upload. The current version aborts it, and stores the file once.
func TestReleasedS3UploadIsFinished(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.7.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		w.setPartnerTime(filepath.Join(w.dir, releasedS3Input))
		id := mustRead(t, filepath.Join(w.dir, releasedS3Upload))
		var isAborted atomic.Bool
		store := remotetest.FakeS3With(t, t.TempDir(), func(response http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodDelete || r.URL.Query().Get("uploadId") != id {
				return false
			}
			isAborted.Store(strings.HasSuffix(r.URL.Path, "/large"))
			response.WriteHeader(http.StatusNoContent)
			return true
		})
		each := w.startS3Upload(relayBinary(t), store)
		object := filepath.Join(store.Dir, "large")
		nodetest.Within(t, waitLimit, "the object", func() (bool, string) {
			info, err := os.Stat(object)
			return err == nil && info.Size() == twoPartBytes, each.tail()
		})
		each.stop()
		if !isAborted.Load() {
			t.Error("the release's upload was not aborted")
		}
		if names := listFiles(t, store.Dir); !slices.Equal(names, []string{"large"}) {
			t.Errorf("the store has %q", names)
		}
		if mustRead(t, object) != strings.Repeat(".", twoPartBytes) {
			t.Error("the object differs from the file")
		}
	})
}
