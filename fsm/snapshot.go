package fsm

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// The format of a snapshot; see the package comment for the layout.
const (
	snapshotMagic   = "BRSNAP"
	snapshotVersion = 1
	maxRecord       = 1 << 20 // bytes
)

// frozenState is an immutable copy of the state from which a snapshot is written.
type frozenState struct {
	View
	beats    map[CollectorID]Beat
	requests []storedRequest // oldest first
}

// freeze captures the current state. It copies only the heartbeats, the request list and the
// clusters that have changed since the last view.
func (s *state) freeze() frozenState {
	s.publish()
	return frozenState{View: s.view(), beats: maps.Clone(s.beats), requests: s.requests.list()}
}

// Snapshot implements raft.FSM. It captures the current state and returns immediately. Persist does
// not block Apply. A failed FSM returns an error, because its snapshot would replace log entries
// that were never applied.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed != nil {
		return nil, f.failed
	}
	return f.s.freeze(), nil
}

// Persist implements raft.FSMSnapshot. A snapshot that cannot be written in full
// is cancelled.
func (z frozenState) Persist(sink raft.SnapshotSink) error {
	if _, err := z.write(sink); err != nil {
		_ = sink.Cancel() // the write error takes precedence
		return fmt.Errorf("write snapshot: %w", err)
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (z frozenState) Release() {}

// write encodes a snapshot and returns its trailing digest. The output is deterministic.
func (z frozenState) write(to io.Writer) (sum [sha256.Size]byte, err error) {
	hash := sha256.New()
	buf := bufio.NewWriterSize(io.MultiWriter(to, hash), 64<<10)
	w := recordWriter{buf: buf}
	w.raw([]byte(snapshotMagic + string(rune(snapshotVersion))))
	w.put(recordHeader, headerRecord{
		Applied:    z.Applied,
		NetworkID:  z.NetworkID,
		TableIndex: z.Table.Index,
		ByToken:    z.ByToken,
		MinLevel:   z.MinLevel,
	})
	for _, name := range z.Table.Names() {
		w.put(recordCluster, clusterRecordOf(z.Table.Clusters[name]))
	}
	for _, name := range z.Table.Names() {
		for _, c := range z.Table.Clusters[name].Collectors {
			w.put(recordCollector, c)
		}
	}
	for _, n := range z.Nodes {
		w.put(recordNode, n)
	}
	for _, id := range slices.Sorted(maps.Keys(z.beats)) {
		w.put(recordBeat, beatRecordOf(id, z.beats[id]))
	}
	for _, r := range z.requests {
		w.put(recordRequest, requestOf(r.reqID, *r.outcome))
	}
	for _, t := range z.Tokens {
		w.put(recordToken, t)
	}
	for _, g := range z.Table.Grants {
		w.put(recordGrant, g)
	}
	w.put(recordEnd, endRecord{w.records})
	if w.err != nil {
		return sum, w.err
	}
	if err := buf.Flush(); err != nil {
		return sum, err
	}
	hash.Sum(sum[:0])
	_, err = to.Write(sum[:])
	return sum, err
}

// recordWriter writes records and remembers the first error.
type recordWriter struct {
	buf     *bufio.Writer
	records int
	err     error
}

func (w *recordWriter) raw(b []byte) {
	if w.err == nil {
		_, w.err = w.buf.Write(b)
	}
}

func (w *recordWriter) put(kind byte, record any) {
	if w.err != nil {
		return
	}
	raw, err := json.Marshal(record)
	if err != nil {
		w.err = err
		return
	}
	if len(raw) > maxRecord {
		w.err = fmt.Errorf("record of %d bytes exceeds the limit", len(raw)) // Restore could not read this snapshot
		return
	}
	if kind != recordEnd {
		w.records++
	}
	w.raw([]byte{kind})
	w.raw(binary.BigEndian.AppendUint32(nil, uint32(len(raw))))
	w.raw(raw)
}

// Record types, in the order in which they appear in a snapshot.
const (
	recordHeader    byte = 1
	recordCluster   byte = 2
	recordCollector byte = 3
	recordNode      byte = 4
	recordBeat      byte = 5
	recordRequest   byte = 6
	recordToken     byte = 7
	recordGrant     byte = 8
	recordEnd       byte = 255
)

type headerRecord struct {
	Applied    uint64 `json:"applied"`
	NetworkID  string `json:"network_id"`
	TableIndex uint64 `json:"table_index"`
	ByToken    bool   `json:"by_token,omitempty"`  // see View
	MinLevel   int    `json:"min_level,omitempty"` // see View
}

type clusterRecord struct {
	Name       ClusterName `json:"name"`
	Mode       Mode        `json:"mode"`
	Key        string      `json:"key,omitempty"`
	FailoverMS int64       `json:"failover_after_ms"`
}

type beatRecord struct {
	ID      CollectorID `json:"id"`
	LastMS  int64       `json:"last_ms"`
	EveryMS int64       `json:"every_ms"`
}

type requestRecord struct {
	ReqID     string     `json:"req_id"`
	Changed   bool       `json:"changed,omitempty"`
	Index     uint64     `json:"index"`
	Collector *Collector `json:"collector,omitempty"`
	Failure   *failure   `json:"failure,omitempty"`
}

type endRecord struct {
	Records int `json:"records"`
}

func clusterRecordOf(c Cluster) clusterRecord {
	return clusterRecord{Name: c.Name, Mode: c.Mode, Key: keyText(c), FailoverMS: c.FailoverAfter.Milliseconds()}
}

func requestOf(id string, o Outcome) requestRecord {
	r := requestRecord{ReqID: id, Changed: o.Result.Changed, Index: o.Result.Index}
	if o.Result.Collector != (Collector{}) {
		r.Collector = &o.Result.Collector
	}
	_ = errors.As(o.Err, &r.Failure) // every command error is a *failure
	return r
}

func (r requestRecord) outcome() Outcome {
	o := Outcome{Result: Result{Changed: r.Changed, Index: r.Index}}
	if r.Collector != nil {
		o.Result.Collector = *r.Collector
	}
	if r.Failure != nil {
		o.Err = r.Failure
	}
	return o
}

func beatRecordOf(id CollectorID, b Beat) beatRecord {
	return beatRecord{id, b.Last.UnixMilli(), b.Every.Milliseconds()}
}

func (r beatRecord) beat() Beat {
	return Beat{Last: time.UnixMilli(r.LastMS).UTC(), Every: time.Duration(r.EveryMS) * time.Millisecond}
}

// check validates a collector read from a file. It accepts more addresses than a registration does,
// so that old files stay readable if the rules become stricter.
func (c Collector) check() error {
	if err := CheckIdent(string(c.ID)); err != nil {
		return fmt.Errorf("collector id %w", err)
	}
	if err := CheckIdent(string(c.Cluster)); err != nil {
		return fmt.Errorf("cluster %w", err)
	}
	if c.Node != "" {
		if err := CheckIdent(c.Node); err != nil {
			return fmt.Errorf("node %w", err)
		}
	}
	if c.Token != "" {
		if err := CheckIdent(c.Token); err != nil {
			return fmt.Errorf("token %w", err)
		}
	}
	if !addressForm().MatchString(c.Address) {
		return fmt.Errorf("collector %s has the invalid address %.100q", c.ID, c.Address)
	}
	isKnownState := c.State == StateActive || c.State == StateDraining
	if c.Port < 1 || c.Port > maxPort || !isKnownState {
		return fmt.Errorf("collector %s has an invalid port (%d) or state (%.40q)", c.ID, c.Port, c.State)
	}
	return nil
}
