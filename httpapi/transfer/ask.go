package transfer

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file holds the formats of a query for processing states and of its response. doc.go shows them.

// methodAsk is the method of a query. It is nonstandard for the same reason as methodWho.
const methodAsk = "RELAY-ASK"

const (
	// statesType is the Content-Type of the response to a query.
	statesType = "application/vnd.bucket-relay.states"
	// checksumBytes is the length of the checksum that binds a response to its query.
	checksumBytes = 8
	// maxReasonBytes limits the reason for a failure, so that every response fits into maxResponseBytes.
	maxReasonBytes = 120
	// maxQueryBytes allows for link.MaxAsk idempotency keys of the greatest length.
	maxQueryBytes = link.MaxAsk * (3 + maxKeyBytes)
)

// stateCodes lists the processing states by their numbers in a response. No state has the number 0.
var stateCodes = []spool.ProcessingState{
	1: spool.ProcessingUnknown,
	2: spool.ProcessingPending,
	3: spool.ProcessingFailed,
	4: spool.ProcessingDiscarded,
	5: spool.ProcessingDone,
}

// workerStateCodes continues stateCodes for the response to a worker's action.
var workerStateCodes = slices.Concat(stateCodes, []spool.ProcessingState{
	spool.ProcessingRecalled, spool.ProcessingRecalledInDoubt, spool.ProcessingOutputPending,
})

// askedKey is one file of a query.
type askedKey struct {
	key   string
	id    spool.ID // zero unless key is an item's id
	index int      // in the caller's list
}

func (k askedKey) isID() bool { return k.id.Seq != 0 }

// sortKeys checks the keys of a query and returns them in the order that gives the shortest encoding.
func sortKeys(keys []string) ([]askedKey, error) {
	if len(keys) == 0 || len(keys) > link.MaxAsk {
		return nil, fmt.Errorf("a query must name 1 to %d files, not %d", link.MaxAsk, len(keys))
	}
	sorted := make([]askedKey, len(keys))
	for i, key := range keys {
		if !isValidKey(key) {
			return nil, fmt.Errorf("invalid idempotency key %.200q", key)
		}
		id, _ := spool.ParseID(key) // zero for any other key
		sorted[i] = askedKey{key, id, i}
	}
	slices.SortStableFunc(sorted, func(a, b askedKey) int {
		return cmp.Or(bytes.Compare(a.id.Spool[:], b.id.Spool[:]), cmp.Compare(a.id.Epoch, b.id.Epoch), cmp.Compare(a.id.Seq, b.id.Seq))
	})
	return sorted, nil
}

// encodeQuery returns the body of a query for a result of sortKeys.
func encodeQuery(keys []askedKey) []byte {
	var b []byte
	for len(keys) > 0 {
		first, n := keys[0], 1
		if !first.isID() {
			b = appendString(append(b, 0), first.key)
			keys = keys[1:]
			continue
		}
		for n < len(keys) && keys[n].id.Spool == first.id.Spool && keys[n].id.Epoch == first.id.Epoch {
			n++
		}
		b = append(binary.AppendUvarint(b, uint64(n)), first.id.Spool[:]...)
		b = binary.BigEndian.AppendUint64(b, first.id.Epoch)
		previous := uint64(0)
		for _, k := range keys[:n] {
			b = binary.AppendUvarint(b, k.id.Seq-previous)
			previous = k.id.Seq
		}
		keys = keys[n:]
	}
	return b
}

// decodeQuery returns the 1 to link.MaxAsk idempotency keys of a query. An error wraps
// [httpapi.ErrBadBody].
func decodeQuery(body []byte) ([]string, error) {
	var keys []string
	r := fieldReader{rest: body}
	for r.more() && len(keys) < link.MaxAsk {
		if n := r.number(uint64(link.MaxAsk - len(keys))); n > 0 {
			keys = r.appendIDs(keys, n)
			continue
		}
		key := r.string(maxKeyBytes)
		r.require(isValidKey(key))
		keys = append(keys, key)
	}
	if !r.complete() || len(keys) == 0 {
		return nil, fmt.Errorf("%w: the body is not a query for 1 to %d files", httpapi.ErrBadBody, link.MaxAsk)
	}
	return keys, nil
}

// encodeStates returns the response to a query. It fails if a state is not one of workerStateCodes.
func encodeStates(query []byte, states []spool.Processing) ([]byte, error) {
	var b []byte
	for len(states) > 0 {
		first, n := states[0], 1
		for n < len(states) && states[n] == first {
			n++
		}
		code := slices.Index(workerStateCodes, first.State)
		if code <= 0 {
			return nil, fmt.Errorf("invalid processing state %q", first.State)
		}
		b = append(binary.AppendUvarint(b, uint64(n)), byte(code))
		if first.State == spool.ProcessingFailed {
			b = appendString(b, printableReason(first.Reason))
		}
		states = states[n:]
	}
	return append(b, checksumOf(query, b)...), nil
}

// decodeStates parses the response to a query for n files. It returns either n of the states in codes or an error.
func decodeStates(query, body []byte, n int, codes []spool.ProcessingState) ([]spool.Processing, error) {
	end := len(body) - checksumBytes
	if end < 0 || !bytes.Equal(body[end:], checksumOf(query, body[:end])) {
		return nil, errors.New("the response is incomplete or does not match the query")
	}
	states := make([]spool.Processing, 0, n)
	r := fieldReader{rest: body[:end]}
	for r.more() {
		count := r.number(uint64(n - len(states)))
		p := spool.Processing{State: codes[r.number(uint64(len(codes)-1))]}
		if p.State == spool.ProcessingFailed {
			p.Reason = r.string(maxReasonBytes)
		}
		r.require(count > 0 && p.State != "" && !strings.ContainsFunc(p.Reason, notPrintable))
		for range count {
			states = append(states, p)
		}
	}
	if !r.complete() || len(states) != n {
		return nil, fmt.Errorf("the response does not have a valid state for each of the %d files", n)
	}
	return states, nil
}

// checksumOf returns the checksum of a response. It covers the query too, so that a corrupted query or
// a response to another query cannot release a file.
func checksumOf(query, runs []byte) []byte {
	sum := sha256.Sum256(slices.Concat(query, runs))
	return sum[:checksumBytes]
}

// printableReason returns a reason as at most maxReasonBytes printable ASCII characters.
func printableReason(reason string) string {
	reason = strings.Map(func(r rune) rune {
		if notPrintable(r) {
			return '?'
		}
		return r
	}, reason)
	return reason[:min(len(reason), maxReasonBytes)]
}

// fieldReader reads the fields of a body in memory. After a malformed field, it returns zero values.
type fieldReader struct {
	rest      []byte
	malformed bool
}

// more reports whether another field can be read.
func (r *fieldReader) more() bool { return !r.malformed && len(r.rest) > 0 }

// complete reports whether the whole body was read and is well-formed.
func (r *fieldReader) complete() bool { return !r.malformed && len(r.rest) == 0 }

// require marks the body as malformed unless ok is true.
func (r *fieldReader) require(ok bool) { r.malformed = r.malformed || !ok }

// number reads a uvarint that must not exceed limit.
func (r *fieldReader) number(limit uint64) uint64 {
	n, length := binary.Uvarint(r.rest)
	r.require(length > 0 && n <= limit)
	if r.malformed {
		return 0
	}
	r.rest = r.rest[length:]
	return n
}

// bytes reads exactly n bytes.
func (r *fieldReader) bytes(n int) []byte {
	r.require(n <= len(r.rest))
	if r.malformed {
		return make([]byte, n)
	}
	field := r.rest[:n]
	r.rest = r.rest[n:]
	return field
}

func (r *fieldReader) string(limit uint64) string { return string(r.bytes(int(r.number(limit)))) }

// appendIDs reads a run of n ids and appends their text forms to keys.
func (r *fieldReader) appendIDs(keys []string, n uint64) []string {
	var id spool.ID
	copy(id.Spool[:], r.bytes(len(id.Spool)))
	id.Epoch = binary.BigEndian.Uint64(r.bytes(8))
	for range n {
		id.Seq += r.number(math.MaxUint64 - id.Seq)
		r.require(id.Seq != 0)
		keys = append(keys, id.String())
	}
	return keys
}
