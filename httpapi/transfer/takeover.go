package transfer

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// takeoverPath is the path of methodAsk for a takeover, without its slash.
	takeoverPath = "existing"
	matchesType  = "application/vnd.bucket-relay.matches+json"
	// maxTakeoverBytes allows for names in which JSON escapes every byte.
	maxTakeoverBytes = spool.MaxCandidates * (6*spool.MaxPathBytes + 256)
)

// ErrNoTakeover is returned when a collector cannot be asked for its existing files.
var ErrNoTakeover = errors.New("the inbox or a proxy rejects the method " + methodAsk)

// takeoverQuery is the body of a request.
type takeoverQuery struct {
	Outbox string            `json:"outbox"`
	Files  []spool.Candidate `json:"files,omitempty"`
}

// TakeOver asks a collector which files its inbox had before. Unless the inbox is fresh, the result has a valid match for
// each file. The request is safe for every kind of collector.
//
// A collector that cannot respond to the query causes ErrNoTakeover, or [spool.ErrUnverifiable] in a verification.
func (c *Client) TakeOver(ctx context.Context, to link.Endpoint, cluster string, q spool.Takeover) (spool.Matches, error) {
	if q.IsVerification {
		return c.verify(ctx, to, cluster, q)
	}
	query, err := json.Marshal(takeoverQuery{q.Outbox.String(), q.Files})
	if err != nil {
		return spool.Matches{}, err
	}
	body, err := c.askForMatches(ctx, to, cluster, q, query)
	if err != nil {
		return spool.Matches{}, err
	}
	return decodeMatches(body, q.Files)
}

// askForMatches sends query, which is the encoding of q, and returns the body of the response.
func (c *Client) askForMatches(ctx context.Context, to link.Endpoint, cluster string, q spool.Takeover, query []byte) ([]byte, error) {
	path := takeoverPath
	if q.IsVerification {
		path = verifyPath
	}
	req := c.newRequest(methodAsk, to, path)
	if q.IsTallied {
		c.setTallyHeader(req, to)
	}
	if c.name != "" {
		req.Header.Set(headerSender, c.name)
	}
	if c.nodeID != "" {
		req.Header.Set(headerHops, c.nodeID)
	}
	resp, body, err := c.sendQuery(ctx, req, to, cluster, query, takeoverTimeout)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 {
		rejection := queryRejection(to, resp, body)
		if rejection.Code == link.CodeNotAcknowledged || rejection.Code == link.CodeQueryBlocked {
			return nil, ErrNoTakeover
		}
		return nil, rejection
	}
	if resp.Header.Get("Content-Type") != matchesType {
		return nil, ErrNoTakeover
	}
	c.recordTally(resp, to)
	return body, nil
}

func decodeMatches(body []byte, files []spool.Candidate) (spool.Matches, error) {
	var m spool.Matches
	if err := json.Unmarshal(body, &m); err != nil || m.IsFresh {
		return spool.Matches{IsFresh: err == nil}, err
	}
	if err := checkMatches(m, files); err != nil {
		return spool.Matches{}, err
	}
	return m, nil
}

// checkMatches checks that each file has a result that fits its query. The results in others are valid for any file.
func checkMatches(m spool.Matches, files []spool.Candidate, others ...spool.Match) error {
	if len(m.Files) != len(files) {
		return fmt.Errorf("the inbox returned %d results for %d files", len(m.Files), len(files))
	}
	for i, match := range m.Files {
		positive := spool.MatchSame
		if files[i].SHA256 == (spool.Digest{}) {
			positive = spool.MatchSize
		}
		isCommon := match == positive || match == spool.MatchNone || match == spool.MatchPending
		if !isCommon && !slices.Contains(others, match) {
			return fmt.Errorf("the inbox returned the invalid result %.20q", match)
		}
	}
	return nil
}

// takeOver responds with the inbox's result for each file. read decodes the form of the query.
func (c *Collector) takeOver(r *http.Request, body io.Reader, read func(io.Reader) (spool.Takeover, error)) (responseFunc, error) {
	o, err := parseOffer(r.Header)
	if err != nil {
		return nil, err
	}
	space := c.keySpaceOf(r).forQuery()
	if _, err := c.check(link.Offer{Cluster: o.Cluster, Arrival: spool.Arrival{Hops: o.Hops}}, space); err != nil {
		return nil, err
	}
	sender, err := senderOf(r, space.sender)
	if err != nil {
		return nil, err
	}
	q, err := read(body)
	if err != nil {
		return nil, err
	}
	if err := c.checkPause(); err != nil {
		return nil, err
	}
	q.Origin.Hops = o.Hops
	c.attribute(&q.Origin, sender)
	q.Outbox, err = space.outbox(q.Outbox)
	if err != nil {
		return nil, unavailable(err)
	}
	matches, err := c.comparisons.run(r.Context(), q, c.cfg.TakeOver)
	if err != nil {
		return nil, httpapi.Problemf(httpapi.ErrUnavailable, "%v", err)
	}
	if err := c.countIdentical(r, matches.Files); err != nil {
		return nil, unavailable(err)
	}
	return func(w http.ResponseWriter) {
		w.Header().Set("Content-Type", matchesType)
		_ = json.NewEncoder(w).Encode(matches) // the peer may have disconnected
	}, nil
}

// readTakeover reads the body of a request.
func readTakeover(body io.Reader) (spool.Takeover, error) {
	text, err := readQuery(body, maxTakeoverBytes)
	if err != nil {
		return spool.Takeover{}, err
	}
	text, err = httpapi.BoundJSON(text, spool.MaxCandidates+1)
	if err != nil {
		return spool.Takeover{}, err
	}
	q, err := decodeTakeover(text)
	if err != nil {
		return spool.Takeover{}, httpapi.Problemf(httpapi.ErrInvalid, "invalid list of files: %v", err)
	}
	return q, nil
}

func decodeTakeover(text []byte) (spool.Takeover, error) {
	var query struct {
		Outbox string             `json:"outbox"`
		Files  []*spool.Candidate `json:"files"`
	}
	if err := json.Unmarshal(text, &query); err != nil {
		return spool.Takeover{}, err
	}
	if len(query.Files) > spool.MaxCandidates {
		return spool.Takeover{}, fmt.Errorf("more than %d files", spool.MaxCandidates)
	}
	outbox, err := spool.ParseSpoolID(query.Outbox)
	if err != nil {
		return spool.Takeover{}, err
	}
	q := spool.Takeover{Outbox: outbox}
	for i, file := range query.Files {
		if file == nil { // without it, the later results would belong to other files
			return spool.Takeover{}, fmt.Errorf("file %d is null", i+1)
		}
		q.Files = append(q.Files, *file)
	}
	return q, nil
}

// A verification is a takeover at its own path. It may run every night, so its body is compact:
//
//	body: id (16 bytes), flags (1 byte), files
//	file: flags (1 byte), bytes shared with the previous name, length of the rest, size (3 uvarints),
//	      rest of the name, SHA-256 (32 bytes, with flagDigest)
//
// The response has the format of a takeover's response.

// verifyPath is the path of methodAsk for a verification, without its slash.
const verifyPath = "verify"

const (
	flagHashesAhead = 1 // of the body
	flagDigest      = 4 // of a file; the two lower bits are its spool.Mode
)

var errBadVerification = httpapi.Problemf(httpapi.ErrInvalid, "invalid list of files")

// refusalTexts has the cause and the remedy of each refusal.
var refusalTexts = map[spool.Refusal]string{
	spool.RefusalNumbered:  "it has the option `numbered`, which changes every name",
	spool.RefusalAnonymous: "this node has presented no credentials; give it the network key or a token",
	spool.RefusalUntagged:  "its file system does not record the sender of a file; give it the option `replace` or `by-sender`",
}

// verify is TakeOver for a verification.
func (c *Client) verify(ctx context.Context, to link.Endpoint, cluster string, q spool.Takeover) (spool.Matches, error) {
	body, err := c.askForMatches(ctx, to, cluster, q, encodeVerification(q))
	if errors.Is(err, ErrNoTakeover) {
		return spool.Matches{}, fmt.Errorf("%w: a proxy rejects the method %s", spool.ErrUnverifiable, methodAsk)
	}
	if err != nil {
		return spool.Matches{}, err
	}
	return decodeVerified(body, q.Files)
}

func decodeVerified(body []byte, files []spool.Candidate) (spool.Matches, error) {
	var m spool.Matches
	if err := json.Unmarshal(body, &m); err != nil {
		return spool.Matches{}, err
	}
	if text, isKnown := refusalTexts[m.Refusal]; isKnown {
		return spool.Matches{}, fmt.Errorf("%w: %s", spool.ErrUnverifiable, text)
	}
	if m.Refusal != "" {
		return spool.Matches{}, fmt.Errorf("%w: %.40q", spool.ErrUnverifiable, m.Refusal)
	}
	if err := checkMatches(m, files, spool.MatchDiffers, spool.MatchRenamed, spool.MatchRefused); err != nil {
		return spool.Matches{}, err
	}
	return spool.Matches{IsFresh: m.IsFresh && len(files) == 0, Files: m.Files, Replaces: m.Replaces, BySender: m.BySender}, nil
}

func encodeVerification(q spool.Takeover) []byte {
	var flags byte
	if q.HashesAhead {
		flags = flagHashesAhead
	}
	b := append(q.Outbox[:], flags)
	var previous string
	for _, f := range q.Files {
		b = appendCandidate(b, f, previous)
		previous = f.Name
	}
	return b
}

func appendCandidate(b []byte, f spool.Candidate, previous string) []byte {
	shared := 0
	for shared < min(len(previous), len(f.Name)) && previous[shared] == f.Name[shared] {
		shared++
	}
	flags := byte(f.Mode)
	var digest []byte
	if f.SHA256 != (spool.Digest{}) {
		flags |= flagDigest
		digest = f.SHA256[:]
	}
	b = append(b, flags)
	b = binary.AppendUvarint(b, uint64(shared))
	b = binary.AppendUvarint(b, uint64(len(f.Name)-shared))
	b = binary.AppendUvarint(b, uint64(f.Size))
	b = append(b, f.Name[shared:]...)
	return append(b, digest...)
}

// readVerification reads the body of a request.
func readVerification(body io.Reader) (spool.Takeover, error) {
	b, err := readQuery(body, maxTakeoverBytes)
	if err != nil {
		return spool.Takeover{}, err
	}
	q := spool.Takeover{IsVerification: true}
	n := copy(q.Outbox[:], b)
	if len(b) == n || b[n] > flagHashesAhead {
		return spool.Takeover{}, errBadVerification
	}
	q.HashesAhead = b[n] == flagHashesAhead
	var previous string
	for b = b[n+1:]; len(b) > 0; {
		f, rest, ok := cutCandidate(b, previous)
		if !ok || len(q.Files) == spool.MaxCandidates {
			return spool.Takeover{}, errBadVerification
		}
		q.Files = append(q.Files, f)
		previous = f.Name
		b = rest
	}
	return q, nil
}

// cutCandidate decodes the first file of b, which is not empty.
func cutCandidate(b []byte, previous string) (f spool.Candidate, rest []byte, ok bool) {
	flags := b[0]
	b = b[1:]
	var shared, length, size uint64
	for _, number := range []*uint64{&shared, &length, &size} {
		value, n := binary.Uvarint(b)
		if n <= 0 {
			return f, nil, false
		}
		*number = value
		b = b[n:]
	}
	f.Mode = spool.Mode(flags &^ flagDigest)
	hasName := shared <= uint64(len(previous)) && length <= uint64(len(b)) && shared+length <= spool.MaxPathBytes
	if !hasName || size > math.MaxInt64 || f.Mode > spool.ModeExecutable {
		return f, nil, false
	}
	f.Name = previous[:shared] + string(b[:length])
	f.Size = int64(size)
	b = b[length:]
	if flags&flagDigest == 0 {
		return f, b, true
	}
	n := copy(f.SHA256[:], b)
	return f, b[n:], n == len(f.SHA256)
}

const (
	// maxComparisons is the number of takeovers and verifications that an inbox runs for one sender at a time. The
	// verification of one directory needs no more.
	maxComparisons = 4
	// comparisonWait is how long a query waits before its files are reported as pending.
	comparisonWait = takeoverTimeout / 3
)

// comparisons limits the comparisons of each sender. The zero value is ready, and safe for concurrent use.
type comparisons struct {
	mu       sync.Mutex
	bySender map[string]*senderComparisons
}

type senderComparisons struct {
	slots    chan struct{} // semaphore
	finished atomic.Uint64
	queries  int // running or waiting; guarded by comparisons.mu
}

// run calls compare when the sender has a free slot. Before the sender would time out, it reports the files as pending
// instead, and every release then asks again.
func (all *comparisons) run(
	ctx context.Context, q spool.Takeover, compare func(spool.Takeover) (spool.Matches, error),
) (spool.Matches, error) {
	sender := comparingSender(q.Origin)
	own := all.enter(sender)
	defer all.leave(sender)
	var overdue <-chan time.Time
	if len(q.Files) > 0 { // an empty list of pending files would pass for a result
		overdue = time.Tick(comparisonWait)
	}
	finished := own.finished.Load()
	for {
		select {
		case own.slots <- struct{}{}:
			defer own.release()
			return compare(q)
		case <-ctx.Done():
			return spool.Matches{}, ctx.Err()
		case <-overdue:
			if own.finished.Load() > finished { // if the disk hangs, the sender must time out
				return spool.Matches{Files: slices.Repeat([]spool.Match{spool.MatchPending}, len(q.Files))}, nil
			}
		}
	}
}

func (all *comparisons) enter(sender string) *senderComparisons {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.bySender == nil {
		all.bySender = map[string]*senderComparisons{}
	}
	if all.bySender[sender] == nil {
		all.bySender[sender] = &senderComparisons{slots: make(chan struct{}, maxComparisons)}
	}
	all.bySender[sender].queries++
	return all.bySender[sender]
}

func (all *comparisons) leave(sender string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.bySender[sender].queries--
	if all.bySender[sender].queries == 0 {
		delete(all.bySender, sender)
	}
}

func (s *senderComparisons) release() {
	s.finished.Add(1)
	<-s.slots
}

// comparingSender identifies the sender of a query. A node id counts only if the sender is trusted not to invent it.
func comparingSender(a spool.Arrival) string {
	if a.Sender.Proof == spool.ProofMember || a.Sender.Proof == spool.ProofUnavailable {
		return spool.NodeSenderPrefix + lastHop(a.Hops)
	}
	return spool.TokenSenderPrefix + a.Sender.Token
}
