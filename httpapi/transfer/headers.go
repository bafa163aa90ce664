package transfer

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The headers of a delivery. The Upload- headers come from the IETF draft "Resumable
// Uploads for HTTP" (draft-ietf-httpbis-resumable-upload).
const (
	headerKey               = "Idempotency-Key"
	headerDigest            = "Repr-Digest" // RFC 9530
	headerMTime             = "Relay-Mtime"
	headerPosition          = "Relay-Position"
	headerPositions         = "Relay-Positions" // in every response of a collector that orders versions by headerPosition
	headerWins              = "Relay-Wins"
	headerCluster           = "Relay-Cluster"
	headerDigestFollows     = "Relay-Digest-Follows"
	headerIDSeed            = "Relay-File-Seed"
	headerRun               = "Relay-Run"
	headerRetry             = "Relay-Retry"
	headerResent            = "Relay-Resent"
	headerDeleted           = "Relay-Deleted"
	headerHops              = "Relay-Hops"
	headerSender            = "Relay-Sender"  // applies to the whole request: the name that the sender states
	headerSource            = "Relay-Source"  // applies to the whole request: see spool.Arrival.Source
	headerUpdates           = "Relay-Updates" // in the response to a request with headerSource: see CollectorConfig.Updates
	headerSettled           = "Relay-Settled"
	headerTo                = "Relay-To" // applies to the whole request: <network id>/<collector id>
	headerPossibleDuplicate = "Relay-Possible-Duplicate"
	headerExtendedNames     = "Relay-Extended-Names" // in the response to methodWho: 0.12.0 sends no long name without it
	headerDeepPaths         = "Relay-Deep-Paths"     // in the response to methodWho: 0.12.0 sends no deep path without it
	headerSubdirectories    = "Relay-Subdirectories" // in every response of a collector that accepts names with slashes
	headerSlowLink          = "Relay-Slow-Link"      // in a response: the request's body arrived slowly, so compression would pay
	// in a request: the first failure ends the batch; the collector repeats the header, which 0.12.0 needs for batches
	headerInOrder     = "Relay-In-Order"
	headerAfter       = "Relay-After"       // applies to the whole request: the idempotency key of a file that the inbox must know
	headerAcknowledge = "Relay-Acknowledge" // in a response with receipts: acknowledgeProcessed if the sender should retain the files
	headerAcceptPost  = "Accept-Post"       // in every response: the formats of a batch
	headerTally       = "Relay-Tally"       // see "Tallies" in the package comment
	headerPatches     = "Relay-Patches"     // in every response of a collector that accepts methodPatched
	headerBase        = "Relay-Base"        // the SHA-256 of the base of a patch
	headerBaseProof   = "Relay-Base-Proof"  // the proof of a patch

	headerOffset   = "Upload-Offset"
	headerComplete = "Upload-Complete"
	headerLength   = "Upload-Length"
)

// acknowledgeProcessed is the only value of headerAcknowledge.
const acknowledgeProcessed = "processed"

const (
	maxKeyBytes = 128
	maxCount    = 1e18 - 1 // so that no sum of two overflows
	mtimeLayout = "2006-01-02T15:04:05.000000000Z"
)

// offerHeaders is an offer as its headers represent it.
type offerHeaders struct {
	link.Offer
	// digestFollows announces that the digest is in the trailer. The Trailer header does so too,
	// but a proxy that drops trailers removes that header, and the check would be skipped.
	digestFollows bool
}

// each calls add for every header of an offer, in order of header name. The file's name and size
// are sent separately.
func (o offerHeaders) each(add func(name, value string)) {
	if o.Key != "" {
		add(headerKey, formatKey(o.Key))
	}
	if o.Cluster != "" {
		add(headerCluster, o.Cluster)
	}
	if o.Deleted != "" {
		add(headerDeleted, string(o.Deleted))
	}
	if o.digestFollows {
		add(headerDigestFollows, formatBool(true))
	}
	if o.Executable {
		add(headerExecutable, formatBool(true))
	}
	if o.IDSeed != "" {
		add(headerIDSeed, string(o.IDSeed))
	}
	if o.Hops != "" {
		add(headerHops, o.Hops)
	}
	if isValidMTime(o.MTime) {
		add(headerMTime, o.MTime.UTC().Format(mtimeLayout))
	}
	if !o.Position.IsZero() {
		add(headerPosition, o.Position.String())
	}
	if o.PossibleDuplicate {
		add(headerPossibleDuplicate, formatBool(true))
	}
	if o.Resent != 0 {
		add(headerResent, strconv.FormatUint(o.Resent, 16))
	}
	if o.Retry != 0 {
		add(headerRetry, strconv.FormatUint(o.Retry, 16))
	}
	if o.Run != nil {
		add(headerRun, o.Run.String())
	}
	if len(o.Settled) > 0 {
		add(headerSettled, formatWatermarks(o.Settled))
	}
	if o.Wins {
		add(headerWins, formatBool(true))
	}
	if o.Digest != nil {
		add(headerDigest, formatDigest(*o.Digest))
	}
}

// parseOffer is the inverse of offerHeaders.each, for the headers of a request or of a part of a batch.
// All headers are optional. A malformed header is an error and is never treated as absent, because
// ignoring a malformed digest would skip the check. An error wraps [httpapi.ErrBadHeader] and names
// the header, or wraps [httpapi.ErrEncodedBody].
func parseOffer(h http.Header) (offerHeaders, error) {
	var o offerHeaders
	if err := checkContentEncoding(h); err != nil {
		return o, err
	}
	p := headerParser{h: h}
	p.read(headerKey, func(s string) (err error) { o.Key, err = parseKey(s); return })
	p.read(headerDigest, func(s string) (err error) { o.Digest, err = parseDigest(s); return })
	p.read(headerMTime, func(s string) (err error) { o.MTime, err = parseMTime(s); return })
	p.read(headerPosition, func(s string) (err error) { o.Position, err = parsePosition(s); return })
	p.read(headerCluster, func(s string) error { o.Cluster = s; return fsm.CheckIdent(s) })
	p.read(headerDigestFollows, func(s string) (err error) { o.digestFollows, err = parseBool(s); return })
	p.read(headerExecutable, func(s string) (err error) { o.Executable, err = parseBool(s); return })
	p.read(headerIDSeed, func(s string) (err error) { o.IDSeed, err = parseIDSeed(s); return })
	p.read(headerRun, func(s string) (err error) { o.Run, err = parseRun(s); return })
	p.read(headerRetry, func(s string) (err error) { o.Retry, err = parseSeq(s); return })
	p.read(headerResent, func(s string) (err error) { o.Resent, err = parseSeq(s); return })
	p.read(headerDeleted, func(s string) (err error) { o.Deleted, err = parseDeleted(s); return })
	p.read(headerHops, func(s string) (err error) { o.Hops, err = parseHops(s); return })
	p.read(headerPossibleDuplicate, func(s string) (err error) { o.PossibleDuplicate, err = parseBool(s); return })
	p.read(headerSettled, func(s string) (err error) { o.Settled, err = parseWatermarks(s); return })
	p.read(headerWins, func(s string) (err error) { o.Wins, err = parseBool(s); return })
	if p.err == nil && o.Settled != nil && o.Key == "" {
		p.err = fmt.Errorf("%w: %s needs %s", httpapi.ErrBadHeader, headerSettled, headerKey)
	}
	return o, p.err
}

// checkContentEncoding rejects content encodings, because the body is stored byte for byte.
func checkContentEncoding(h http.Header) error {
	for _, v := range h["Content-Encoding"] {
		if v != "" && v != "identity" {
			return fmt.Errorf("%w: Content-Encoding", httpapi.ErrEncodedBody)
		}
	}
	return nil
}

// headerParser reads headers one by one and keeps the first error.
type headerParser struct {
	h   http.Header
	err error
}

// errMalformed reports a malformed header. It does not quote the value, which is untrusted.
var errMalformed = errors.New("malformed value")

// headerFormats describes the expected format of each header. The description replaces errMalformed in messages.
var headerFormats = map[string]string{
	headerTally:             "<outbox id>=<rollbacks>.<files>",
	headerKey:               `1 to 128 printable characters in quotes, such as "order-4711"`,
	headerIDSeed:            "32 lower-case hexadecimal digits, or an id from an outbox",
	headerRun:               "the text that a worker states",
	headerRetry:             "a hexadecimal number",
	headerResent:            "a hexadecimal number",
	headerDeleted:           "up to three hashes of 16 lower-case hexadecimal digits",
	headerAfter:             "an idempotency key in quotes",
	headerDigest:            "sha-256=:…:, with the base64 of the 32 bytes between the colons",
	headerBase:              "the format of " + headerDigest,
	headerBaseProof:         "the format of " + headerDigest,
	headerMTime:             "a time like 2026-07-01T12:00:00Z",
	headerSettled:           "a comma-separated list of <epoch>=<sequence number>, with 16 hex digits and hex without leading zeros",
	headerPosition:          "two hexadecimal numbers with a dot between them",
	headerDigestFollows:     "?1 or ?0",
	headerPossibleDuplicate: "?1 or ?0",
	headerComplete:          "?1 or ?0",
	headerExecutable:        "?1 or ?0",
	headerWins:              "?1 or ?0",
	headerOffset:            "a number of bytes",
	headerLength:            "a number of bytes",
	"Content-Length":        "a number of bytes",
}

// read parses a header if it is present. The lines of a list header are joined (RFC 9110, 5.3). Any
// other header must appear only once.
func (p *headerParser) read(name string, parse func(string) error) {
	lines := p.h[name]
	if p.err != nil || len(lines) == 0 {
		return
	}
	list := name == headerHops || name == headerSettled || name == headerDigest
	if len(lines) > 1 && !list {
		p.err = fmt.Errorf("%w: %s appears %d times", httpapi.ErrBadHeader, name, len(lines))
		return
	}
	err := parse(strings.Trim(strings.Join(lines, ","), " \t"))
	switch {
	case errors.Is(err, errMalformed):
		p.err = fmt.Errorf("%w: %s: want %s", httpapi.ErrBadHeader, name, headerFormats[name])
	case err != nil:
		p.err = fmt.Errorf("%w: %s: %w", httpapi.ErrBadHeader, name, err)
	}
}

// formatKey formats an Idempotency-Key as an sf-string (RFC 8941, 3.3.3). For printable ASCII, that
// is the same as a Go string literal.
func formatKey(key string) string {
	if strings.ContainsAny(key, `"\`) {
		return strconv.Quote(key)
	}
	return `"` + key + `"`
}

// parseKey reads an sf-string, or the bare text that some clients send: 1–128
// printable ASCII characters.
func parseKey(s string) (string, error) {
	key := s
	if strings.HasPrefix(s, `"`) {
		key = strings.Trim(s, `"`)
		if formatKey(key) != s { // something is escaped
			var err error
			if key, err = strconv.Unquote(s); err != nil || formatKey(key) != s {
				return "", errMalformed
			}
		}
	} else if strings.ContainsAny(s, "\",;\\ ") {
		return "", errMalformed
	}
	if !isValidKey(key) {
		return "", errMalformed
	}
	return key, nil
}

func isValidKey(key string) bool {
	return key != "" && len(key) <= maxKeyBytes && !strings.ContainsFunc(key, notPrintable)
}

func notPrintable(r rune) bool { return r < 0x20 || r > 0x7e }

// formatDigest writes a Repr-Digest (RFC 9530) with one SHA-256.
func formatDigest(d spool.Digest) string {
	return "sha-256=:" + base64.StdEncoding.EncodeToString(d[:]) + ":"
}

// parseDigest returns the SHA-256 in a Repr-Digest, or nil if there is none. It ignores other
// algorithms, following RFC 9530.
func parseDigest(s string) (*spool.Digest, error) {
	var found *spool.Digest
	for field := range strings.SplitSeq(s, ",") {
		algorithm, value, _ := strings.Cut(strings.Trim(field, " \t"), "=")
		if algorithm == "" || len(value) < 2 || value[0] != ':' || value[len(value)-1] != ':' {
			return nil, errMalformed
		}
		if algorithm != "sha-256" {
			continue
		}
		raw, err := base64.StdEncoding.Strict().DecodeString(value[1 : len(value)-1])
		if err != nil || len(raw) != len(found) || found != nil {
			return nil, errMalformed
		}
		d := spool.Digest(raw)
		found = &d
	}
	return found, nil
}

// isValidMTime reports whether a modification time is set and can be written as RFC 3339.
func isValidMTime(t time.Time) bool {
	year := t.UTC().Year()
	return !t.IsZero() && year >= 0 && year <= 9999
}

func parseMTime(s string) (time.Time, error) {
	t, err := time.Parse(time.RFC3339Nano, s)
	if err != nil {
		return time.Time{}, errMalformed
	}
	return t.UTC(), nil
}

func parsePosition(s string) (spool.Position, error) {
	p, err := spool.ParsePosition(s)
	if err != nil {
		return p, errMalformed
	}
	return p, nil
}

// SenderOf returns the id of the node that sent a file, which is the last entry of Relay-Hops. It
// returns "" if that entry is missing or invalid.
func SenderOf(h http.Header) string {
	return strings.Clone(lastHop(h.Get(headerHops))) // do not retain the whole header, which may be long
}

// lastHop returns the last entry of a list of hops, or "" if that entry is missing or invalid.
func lastHop(hops string) string {
	last := strings.TrimSpace(hops[strings.LastIndexByte(hops, ',')+1:])
	if fsm.CheckIdent(last) != nil {
		return ""
	}
	return last
}

func parseIDSeed(s string) (spool.IDSeed, error) {
	if id := spool.IDSeed(s); id.IsValid() {
		return id, nil
	}
	return "", errMalformed
}

func parseRun(s string) (*spool.Run, error) {
	run, err := spool.ParseRun(s)
	if err != nil || fsm.CheckIdent(run.Pool) != nil {
		return nil, errMalformed
	}
	return run, nil
}

func parseSeq(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 16, 64)
	if err != nil {
		return 0, errMalformed
	}
	return n, nil
}

func parseDeleted(s string) (spool.PathSums, error) {
	if sums := spool.PathSums(s); sums.IsValid() {
		return sums, nil
	}
	return "", errMalformed
}

// parseHops reads the ids of the nodes that a file has passed, first to last, and
// returns them as "a, b".
func parseHops(s string) (string, error) {
	var hops strings.Builder
	for hop := range strings.SplitSeq(s, ",") {
		hop = strings.Trim(hop, " \t")
		if err := fsm.CheckIdent(hop); err != nil {
			return "", err
		}
		if hops.Len() > 0 {
			hops.WriteString(", ")
		}
		hops.WriteString(hop)
	}
	return hops.String(), nil
}

// parseTo reads <network id>/<collector id>.
func parseTo(s string) (network, collector string, err error) {
	network, collector, _ = strings.Cut(s, "/")
	return network, collector, errors.Join(fsm.CheckIdent(network), fsm.CheckIdent(collector))
}

// formatWatermarks writes <epoch, 16 hex digits>=<seq, hex>, separated by commas.
func formatWatermarks(marks []spool.Watermark) string {
	texts := make([]string, len(marks))
	for i, m := range marks {
		texts[i] = fmt.Sprintf("%016x=%x", m.Epoch, m.Seq)
	}
	return strings.Join(texts, ", ")
}

// parseWatermarks is the inverse of formatWatermarks and accepts only its exact spelling.
func parseWatermarks(s string) ([]spool.Watermark, error) {
	var marks []spool.Watermark
	for field := range strings.SplitSeq(s, ",") {
		epoch, seq, _ := strings.Cut(strings.Trim(field, " \t"), "=")
		isPadded := len(seq) > 1 && seq[0] == '0'
		if len(epoch) != 16 || isPadded || strings.ContainsAny(field, "ABCDEF") {
			return nil, errMalformed
		}
		var m spool.Watermark
		var err error
		m.Epoch, err = strconv.ParseUint(epoch, 16, 64)
		if err != nil {
			return nil, errMalformed
		}
		m.Seq, err = strconv.ParseUint(seq, 16, 64)
		if err != nil {
			return nil, errMalformed
		}
		marks = append(marks, m)
	}
	return marks, nil
}

// formatBool writes an sf-boolean (RFC 8941, 3.3.6).
func formatBool(b bool) string {
	if b {
		return "?1"
	}
	return "?0"
}

func parseBool(s string) (bool, error) {
	if s != "?1" && s != "?0" {
		return false, errMalformed
	}
	return s == "?1", nil
}

// formatCount writes a number of bytes.
func formatCount(n int64) string { return strconv.FormatInt(n, 10) }

// parseCount reads a number of bytes: decimal digits, no sign.
func parseCount(s string) (int64, error) {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil || n > maxCount {
		return 0, errMalformed
	}
	return int64(n), nil
}
