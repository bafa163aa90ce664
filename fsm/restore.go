package fsm

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
)

// Restore implements raft.FSM. It replaces the state atomically and closes r. It returns
// ErrBadSnapshot if the snapshot is corrupt, truncated or in a newer format. Restore does not clear
// the error that [FSM.Failed] reports.
func (f *FSM) Restore(r io.ReadCloser) error {
	s, err := readState(r)
	_ = r.Close() // read-only
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.s = s
	f.notifyLocked()
	return nil
}

// ReadSnapshot decodes a snapshot for inspection. It returns the state and the heartbeats of the
// external collectors. Its errors are those of Restore.
func ReadSnapshot(r io.Reader) (View, map[CollectorID]Beat, error) {
	s, err := readState(r)
	if err != nil {
		return View{}, nil, err
	}
	s.publish()
	return s.view(), s.beats, nil
}

func readState(r io.Reader) (*state, error) {
	s, err := parseSnapshot(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadSnapshot, err)
	}
	return s, nil
}

// parseSnapshot reads and validates a whole snapshot. The input is untrusted.
func parseSnapshot(r io.Reader) (*state, error) {
	in := &hashingReader{r: bufio.NewReaderSize(r, 64<<10), sum: sha256.New()}
	head := make([]byte, len(snapshotMagic)+1)
	if _, err := io.ReadFull(in, head); err != nil {
		return nil, fmt.Errorf("read header: %w", err)
	}
	if !bytes.HasPrefix(head, []byte(snapshotMagic)) {
		return nil, fmt.Errorf("not a snapshot: the file begins with %q", head)
	}
	if v := head[len(snapshotMagic)]; v != snapshotVersion {
		return nil, fmt.Errorf("unsupported format %d (this release reads format %d); use a newer release", v, snapshotVersion)
	}
	p := parser{s: newState()}
	for !p.ended {
		if err := p.readRecord(in); err != nil {
			return nil, fmt.Errorf("record %d: %w", p.records+1, err)
		}
	}
	want := in.sum.Sum(nil)
	got := make([]byte, sha256.Size)
	if _, err := io.ReadFull(in.r, got); err != nil {
		return nil, fmt.Errorf("read digest: %w", err)
	}
	if !bytes.Equal(got, want) {
		return nil, fmt.Errorf("digest %x, want %x", got[:8], want[:8])
	}
	if _, err := in.r.ReadByte(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the digest")
	}
	return p.s, nil
}

// hashingReader hashes what is read through it.
type hashingReader struct {
	r   *bufio.Reader
	sum hash.Hash
}

func (r *hashingReader) Read(b []byte) (int, error) {
	n, err := r.r.Read(b)
	r.sum.Write(b[:n])
	return n, err
}

// record reads one record. It checks the length before allocating.
func (r *hashingReader) record() (kind byte, raw []byte, err error) {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxRecord {
		return 0, nil, fmt.Errorf("length of %d bytes exceeds the limit", size)
	}
	raw = make([]byte, size)
	_, err = io.ReadFull(r, raw)
	return head[0], raw, err
}

// parser builds a state from the records of a snapshot.
type parser struct {
	s       *state
	last    byte   // type of the previous record
	key     string // sort key of the previous record
	records int
	// external counts the collectors that have to send heartbeats.
	external int
	ended    bool
}

// readRecord reads and parses the next record.
func (p *parser) readRecord(in *hashingReader) error {
	kind, raw, err := in.record()
	if err != nil {
		return err
	}
	return p.record(kind, raw)
}

// record parses one record. Records must be sorted, so that each state has exactly one encoding.
func (p *parser) record(kind byte, raw []byte) error {
	lacksHeader := p.records == 0 && kind != recordHeader
	repeatsHeader := kind == p.last && kind == recordHeader
	if lacksHeader || repeatsHeader || kind < p.last {
		return fmt.Errorf("record of type %d is out of order after type %d", kind, p.last)
	}
	if kind != p.last {
		p.key = ""
	}
	p.last = kind
	if kind == recordEnd {
		return p.end(raw)
	}
	p.records++
	switch kind {
	case recordHeader:
		return p.header(raw)
	case recordCluster:
		return p.cluster(raw)
	case recordCollector:
		return p.collector(raw)
	case recordNode:
		return p.node(raw)
	case recordBeat:
		return p.beat(raw)
	case recordRequest:
		return p.request(raw)
	case recordToken:
		return p.token(raw)
	case recordGrant:
		return p.grant(raw)
	}
	return fmt.Errorf("unknown record type %d", kind)
}

// checkOrder checks that a record's sort key is greater than the previous one.
func (p *parser) checkOrder(key string) error {
	if key <= p.key {
		return fmt.Errorf("%.100q is out of order after %.100q", key, p.key)
	}
	p.key = key
	return nil
}

func (p *parser) header(raw []byte) error {
	var h headerRecord
	if err := strictJSON(raw, &h); err != nil {
		return err
	}
	if h.NetworkID != "" {
		if err := CheckIdent(h.NetworkID); err != nil {
			return err
		}
	}
	if h.TableIndex > h.Applied {
		return fmt.Errorf("table index %d exceeds applied index %d", h.TableIndex, h.Applied)
	}
	if h.MinLevel != 0 && (h.MinLevel < LevelHandover || h.MinLevel > LevelCurrent) {
		return fmt.Errorf("unknown level %d", h.MinLevel)
	}
	p.s.minLevel = h.MinLevel
	p.s.applied = h.Applied
	p.s.networkID = h.NetworkID
	p.s.tableIndex = h.TableIndex
	p.s.byToken = h.ByToken
	return nil
}

func (p *parser) cluster(raw []byte) error {
	var r clusterRecord
	if err := strictJSON(raw, &r); err != nil {
		return err
	}
	if err := p.checkOrder(string(r.Name)); err != nil {
		return err
	}
	if err := CheckIdent(string(r.Name)); err != nil {
		return err
	}
	c := Cluster{Name: r.Name}
	if r.Mode == "" || r.FailoverMS <= 0 {
		return fmt.Errorf("cluster %s lacks mode or failover_after", r.Name)
	}
	if err := c.update(ClusterPut{Name: r.Name, Mode: r.Mode, Key: r.Key, FailoverAfterMS: r.FailoverMS}); err != nil {
		return err
	}
	p.s.clusters[r.Name] = &c
	p.s.dirty[r.Name] = struct{}{}
	return nil
}

func (p *parser) collector(raw []byte) error {
	var c Collector
	if err := strictJSON(raw, &c); err != nil {
		return err
	}
	// Sort by cluster, then by id. Names cannot contain the separator byte.
	if err := p.checkOrder(string(c.Cluster) + "\x00" + string(c.ID)); err != nil {
		return err
	}
	if err := c.check(); err != nil {
		return err
	}
	if c.Node == "" && !c.External {
		return fmt.Errorf("collector %s has no node and is not external", c.ID)
	}
	cl, ok := p.s.clusters[c.Cluster]
	if !ok {
		return fmt.Errorf("collector %s belongs to unknown cluster %s", c.ID, c.Cluster)
	}
	if _, duplicate := p.s.index.clusterOf[c.ID]; duplicate {
		return fmt.Errorf("duplicate collector %s", c.ID)
	}
	if other, taken := p.s.index.at(normalizeHost(c.Address), c.Port); taken {
		return fmt.Errorf("collectors %s and %s are both at %s", other, c.ID, c.HostPort())
	}
	if c.External {
		p.external++
	}
	p.s.byToken = p.s.byToken || c.Token != ""
	cl.Collectors = append(cl.Collectors, c) // records are sorted
	p.s.index.add(c)
	return nil
}

func (p *parser) node(raw []byte) error {
	var n Node
	if err := strictJSON(raw, &n); err != nil {
		return err
	}
	if err := p.checkOrder(n.ID); err != nil {
		return err
	}
	p.s.nodes = append(p.s.nodes, n)
	return n.check()
}

func (p *parser) beat(raw []byte) error {
	var r beatRecord
	if err := strictJSON(raw, &r); err != nil {
		return err
	}
	if err := p.checkOrder(string(r.ID)); err != nil {
		return err
	}
	c, ok := p.s.collector("", r.ID)
	if !ok || !c.External || r.EveryMS < minHeartbeat.Milliseconds() || r.EveryMS > maxHeartbeat.Milliseconds() {
		return fmt.Errorf("invalid heartbeat record for %.100q with an interval of %d ms", r.ID, r.EveryMS)
	}
	p.s.beats[r.ID] = r.beat()
	return nil
}

func (p *parser) request(raw []byte) error {
	var r requestRecord
	if err := strictJSON(raw, &r); err != nil {
		return err
	}
	if r.ReqID == "" || len(r.ReqID) > maxReqID || len(p.s.requests.ring) == maxRequests {
		return fmt.Errorf("request %.100q has an invalid id or exceeds the number of stored requests", r.ReqID)
	}
	if f := r.Failure; f != nil && (failureCodes[f.Code] == nil || len(f.Text) > maxFailureBytes) {
		return fmt.Errorf("invalid stored error with code %.100q and %d bytes of text", f.Code, len(f.Text))
	}
	if _, duplicate := p.s.requests.get(r.ReqID); duplicate {
		return fmt.Errorf("duplicate request %.100q", r.ReqID)
	}
	p.s.requests.put(r.ReqID, r.outcome())
	return nil
}

func (p *parser) token(raw []byte) error {
	var t Token
	if err := strictJSON(raw, &t); err != nil {
		return err
	}
	if err := p.checkOrder(t.ID); err != nil {
		return err
	}
	p.s.tokens = append(p.s.tokens, t)
	return t.check()
}

func (p *parser) grant(raw []byte) error {
	var g Grant
	if err := strictJSON(raw, &g); err != nil {
		return err
	}
	if err := p.checkOrder(g.Token); err != nil {
		return err
	}
	if p.s.minLevel < g.level() || !(View{Tokens: p.s.tokens}).HasToken(g.Token) {
		return fmt.Errorf("grant %.100q has no token record, or exceeds the snapshot's level", g.Token)
	}
	p.s.grants = append(p.s.grants, g)
	return g.Check()
}

func (p *parser) end(raw []byte) error {
	var e endRecord
	if err := strictJSON(raw, &e); err != nil {
		return err
	}
	if e.Records != p.records {
		return fmt.Errorf("%d records, want %d", p.records, e.Records)
	}
	if len(p.s.beats) != p.external {
		return fmt.Errorf("heartbeats of %d external collectors, want %d", len(p.s.beats), p.external)
	}
	if p.s.byToken && len(p.s.tokens) == 0 { // see View.Level
		return errors.New("the snapshot refers to tokens but has no token records")
	}
	p.ended = true
	return nil
}

// Target describes the current state that a snapshot is about to replace.
type Target struct {
	NetworkID string // network id to write into the snapshot
	// Index becomes the snapshot's applied index and its table index, so that callers waiting for a
	// table change see one.
	Index uint64
	// Collectors are the currently registered collectors. They stay in the table even if the
	// snapshot omits them or describes them differently, because uploaders may have files queued
	// for them. A collector in the snapshot with the same address and port as one of them is
	// removed.
	Collectors []Collector
	// Beats holds the heartbeats of the external collectors in Collectors.
	Beats map[CollectorID]Beat
	// Tokens are the current tokens. They are merged with the snapshot's tokens, because the
	// snapshot may predate a revocation.
	Tokens []Token
	// Grants are the current grants. They are merged too, because the snapshot may predate a withdrawal.
	Grants []Grant
	// ByToken and MinLevel come from the current View.
	ByToken  bool
	MinLevel int
}

// CopySnapshot copies the snapshot from r to w and adapts it to the target network. The snapshot
// may be an earlier state of that network or come from another network. CopySnapshot returns the
// errors of Restore and any error from w.
func CopySnapshot(w io.Writer, r io.Reader, to Target) error {
	s, err := readState(r)
	if err != nil {
		return err
	}
	s.keepTokens(to.Tokens) // first, because collectors refer to tokens
	s.keepGrants(to.Grants)
	for _, c := range to.Collectors {
		if err := s.keepCollector(to.Index, c, to.Beats[c.ID]); err != nil {
			return fmt.Errorf("keep collector %s: %w", c.ID, err)
		}
	}
	s.networkID = to.NetworkID
	s.applied = to.Index
	s.tableIndex = to.Index
	s.byToken = s.byToken || to.ByToken
	s.minLevel = max(s.minLevel, to.MinLevel)
	_, err = s.freeze().write(w)
	return err
}

// keepCollector adds a collector to the table, replacing any with the same id or the same address
// and port.
func (s *state) keepCollector(index uint64, c Collector, beat Beat) error {
	if old, known := s.collector("", c.ID); known {
		s.deleteCollector(index, old)
	}
	if id, taken := s.index.at(normalizeHost(c.Address), c.Port); taken {
		other, _ := s.collector("", id)
		s.deleteCollector(index, other)
	}
	_, err := s.collectorPut(index, beat.Last, CollectorPut{
		ID:       c.ID,
		Cluster:  c.Cluster,
		Node:     c.Node,
		Address:  c.Address,
		Port:     c.Port,
		External: c.External,
		EveryMS:  beat.Every.Milliseconds(),
		Token:    c.Token,
	})
	if err != nil || c.State != StateDraining {
		return err
	}
	_, err = s.collectorState(index, CollectorState{ID: c.ID, State: StateDraining})
	return err
}
