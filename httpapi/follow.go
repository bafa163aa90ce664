package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// MaxWait bounds how long GET /v1/clusters waits for a change.
const MaxWait = 5 * time.Minute

const (
	// HeaderIndex carries the table's index in a response.
	HeaderIndex = "Relay-Index"
	// maxPolls limits concurrent long polls. It is below the server's connection limit
	// (DefaultLimits), so that a node with many polls can still be administered.
	maxPolls = 3072
	// maxCatchUp limits the wait of a caller whose table is newer than this node's. Usually the
	// node is briefly behind. Otherwise the table was rolled back, and the caller must find out.
	maxCatchUp = 2 * time.Second
)

// clusters responds with the table. With ?index=N&wait=D it first waits for an index above N.
// ?consistent requests a linearizable read, and has no effect in a static network.
func (a *admin) clusters(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r)
	if err != nil {
		return err
	}
	index, wait, err := waitQuery(q)
	if err != nil {
		return err
	}
	consistent, err := flagQuery(q, "consistent")
	if err != nil {
		return err
	}
	if consistent && a.cfg.Network != nil {
		if err := a.cfg.Network.Confirm(r.Context()); err != nil {
			return err
		}
	}
	if !q.Has("site") {
		a.recordOlderSite(r, wait)
	}
	table, err := a.await(r, index, wait)
	if err != nil {
		return err
	}
	if a.isSiteRequest(q) {
		return a.writeSiteView(w, r, q)
	}
	if r.Method == http.MethodHead { // ConsistentIndex needs only the index
		setIndex(w, table.Index)
		return writeTable(w, r, nil)
	}
	encoded, err := a.encodeVisible(r, table, wait > 0)
	if err != nil {
		return err
	}
	setIndex(w, table.Index)
	if a.cfg.Network != nil {
		w.Header().Set(HeaderTag, encoded.tag())
	}
	encoded.write(w, r)
	return nil
}

// encodeVisible encodes the part of the table that the caller may see. If share is set, callers that
// may see everything get the same encoding for a short time.
func (a *admin) encodeVisible(r *http.Request, table Clusters, share bool) (*encodedTable, error) {
	if table.Clusters == nil {
		table.Clusters = map[string]Cluster{}
	}
	table, restricted, err := a.visible(r, table)
	if err != nil {
		return nil, err
	}
	if restricted || !share {
		return encodeTable(table)
	}
	return a.shared.get(table)
}

// await returns the table once its index exceeds index or wait expires. It returns ErrBusy if it
// would have to wait and too many polls are already waiting.
func (a *admin) await(r *http.Request, index uint64, wait time.Duration) (Clusters, error) {
	if wait == 0 {
		return a.cfg.Node.Clusters(r.Context(), index, 0)
	}
	defer a.polls.Add(-1)
	if a.polls.Add(1) > maxPolls {
		table, err := a.cfg.Node.Clusters(r.Context(), index, 0)
		if err == nil && table.Index <= index {
			err = errTooManyPolls()
		}
		return table, err
	}
	if a.cfg.Node.Status().Index < index {
		wait = min(wait, maxCatchUp)
	}
	return a.cfg.Node.Clusters(r.Context(), index, wait)
}

func errTooManyPolls() error {
	return Problemf(ErrBusy, "%d requests are already waiting for a change of the table; use another node", maxPolls)
}

// waitQuery parses ?index and ?wait. It caps the wait at MaxWait and adds jitter.
func waitQuery(q url.Values) (uint64, time.Duration, error) {
	var index uint64
	var wait time.Duration
	var err error
	if v := q.Get("index"); v != "" {
		if index, err = strconv.ParseUint(v, 10, 64); err != nil {
			return 0, 0, badQuery("index=%.40q: want a whole number", v)
		}
	}
	if v := q.Get("wait"); v != "" {
		if wait, err = time.ParseDuration(v); err != nil || wait < 0 {
			return 0, 0, badQuery("wait=%.40q: want a duration such as 60s", v)
		}
	}
	// Jitter spreads out the polls that started at the same time.
	wait = min(wait, MaxWait)
	return index, wait + rand.N(wait/16+1), nil
}

// setIndex sets the response header with the table's index.
func setIndex(w http.ResponseWriter, index uint64) {
	w.Header().Set(HeaderIndex, strconv.FormatUint(index, 10))
}

type indexKey struct{}

// TellIndex records the index of the first table that includes a change, for use in the response.
// ctx is the context of the request for the change. A [Client] calls TellIndex when another node
// has made the change.
func TellIndex(ctx context.Context, index uint64) {
	if recorded, ok := ctx.Value(indexKey{}).(*atomic.Uint64); ok {
		recorded.Store(index)
	}
}

// withIndexSlot returns r with a context in which TellIndex can store an index.
func withIndexSlot(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), indexKey{}, new(atomic.Uint64)))
}

// setRecordedIndex adds the index recorded by TellIndex, if any, to the response.
func setRecordedIndex(w http.ResponseWriter, r *http.Request) {
	if recorded, ok := r.Context().Value(indexKey{}).(*atomic.Uint64); ok && recorded.Load() > 0 {
		setIndex(w, recorded.Load())
	}
}

func (a *admin) cluster(w http.ResponseWriter, r *http.Request) error {
	table, err := a.cfg.Node.Clusters(r.Context(), 0, 0)
	if err != nil {
		return err
	}
	name := r.PathValue("name")
	c, ok := table.Clusters[name]
	if !ok {
		return Problemf(ErrNotFound, "there is no cluster %q", name)
	}
	setIndex(w, table.Index)
	return writeTable(w, r, c)
}

// encodedTable is a response body that is encoded once and compressed at most once, for any number
// of requests. It is safe for concurrent use.
type encodedTable struct {
	plain   []byte
	gzipped func() []byte // nil below minGzip
	tag     func() string // a short digest of plain
}

func encodeTable(v any) (*encodedTable, error) {
	plain, err := encodeJSON(v)
	if err != nil {
		return nil, err
	}
	a := &encodedTable{plain: plain, tag: sync.OnceValue(func() string {
		sum := sha256.Sum256(plain)
		return base64.RawURLEncoding.EncodeToString(sum[:9])
	})}
	if len(plain) >= minGzip {
		a.gzipped = sync.OnceValue(func() []byte { return compress(plain) })
	}
	return a, nil
}

// write sends the response, compressed if the client accepts gzip.
func (a *encodedTable) write(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Vary", "Accept-Encoding")
	body := a.plain
	if a.gzipped != nil && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = a.gzipped()
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // the peer may have disconnected
}

// writeTable is like writeJSON, for a response that may be large. It skips encoding for HEAD.
func writeTable(w http.ResponseWriter, r *http.Request, v any) error {
	if r.Method == http.MethodHead {
		w.Header().Set("Content-Type", "application/json")
		return nil
	}
	a, err := encodeTable(v)
	if err == nil {
		a.write(w, r)
	}
	return err
}

// shareTime is how long waiting polls share one response. Only the collectors' Alive fields, which
// come from gossip, can be stale by that much, because every other change produces a new index.
const shareTime = 250 * time.Millisecond

// sharedTable caches the latest response to long polls. A change can wake thousands of polls, and
// the first one encodes the table for all of them.
type sharedTable struct {
	mu        sync.Mutex
	index     uint64
	absents   uint64
	encodedAt time.Time
	encoded   *encodedTable
}

// get returns the cached response for table, or encodes a new one.
func (s *sharedTable) get(table Clusters) (*encodedTable, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.encoded != nil && s.index == table.Index && s.absents == table.Absents && time.Since(s.encodedAt) < shareTime {
		return s.encoded, nil
	}
	a, err := encodeTable(table)
	if err == nil {
		s.index, s.absents, s.encodedAt, s.encoded = table.Index, table.Absents, time.Now(), a
	}
	return a, err
}

// minGzip is the minimum size in bytes for compression. A smaller table fits in a few packets.
const minGzip = 4 << 10

// gzipWriters pools the writers, because each holds hundreds of KiB.
var gzipWriters = sync.Pool{New: func() any {
	zw, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return zw
}}

// compress returns body compressed with gzip.
func compress(body []byte) []byte {
	var out bytes.Buffer
	zw := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(zw)
	zw.Reset(&out)
	_, _ = zw.Write(body) // writes to memory cannot fail
	_ = zw.Close()
	return out.Bytes()
}
