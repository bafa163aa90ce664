package history

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Kind says what happened to a file.
type Kind string

// The kinds of events.
const (
	Delivered Kind = "delivered" // a collector returned a receipt
	Received  Kind = "received"  // published in an inbox
	SetAside  Kind = "set-aside" // became a dead letter
	Retried   Kind = "retried"   // an operator retried the dead letter
	Moved     Kind = "moved"     // moved to another queue or worker
	Removed   Kind = "removed"   // an operator removed the file or its queue, or the job is outdated
	Vanished  Kind = "vanished"  // disappeared from its queue for an unknown reason
	Withdrawn Kind = "withdrawn" // deleted unread by a worker, because its sender has recalled it

	// The sender of a retained file has learned what the consumer did with it.
	Processed Kind = "processed" // the consumer has finished with the file
	Failed    Kind = "failed"    // the file is a dead letter at the collector; Reason says why
	Discarded Kind = "discarded" // an operator removed that dead letter, or the job is Superseded

	missed  Kind = "missed"  // a gap from At to Until; Size counts its events, if they are known
	resumed Kind = "resumed" // follows missed, so that the segment's period includes the whole gap
)

// IsOutcome reports whether the kind says what a consumer did with a file.
func (k Kind) IsOutcome() bool { return k == Processed || k == Failed || k == Discarded }

// Event records something that happened to a file. Empty fields are omitted on disk.
type Event struct {
	At    time.Time    `json:"at"` // UTC
	Kind  Kind         `json:"event"`
	Name  string       `json:"name,omitempty"`
	As    string       `json:"as,omitempty"` // published name, if it differs from Name
	ID    string       `json:"id,omitempty"`
	Size  int64        `json:"size"` // in bytes
	SHA   spool.Digest `json:"sha256,omitzero"`
	Spool string       `json:"spool,omitempty"` // the outbox, or the collector of the inbox
	Queue string       `json:"queue,omitempty"` // destination, as <cluster>@<collector>
	To    string       `json:"to,omitempty"`    // for Moved, the new queue
	Peer  string       `json:"peer,omitempty"`  // id of the receiving or sending node
	// FormerID is the id that a moved file had in Queue, if ID is its id in the new queue. Events of 0.5.0 lack it.
	FormerID string `json:"former_id,omitempty"`
	// Verified reports that the sender of a received file has authenticated itself. Peer, Sender and Token
	// then identify it, as far as its credentials do. Otherwise Peer is only what the sender stated.
	Verified bool   `json:"verified,omitempty"`
	Sender   string `json:"sender,omitempty"` // the name that the sender's token was issued for
	Token    string `json:"token,omitempty"`  // id of the sender's token
	// Hops lists the other nodes that a received file has passed according to its sender, as "a, b".
	Hops string `json:"hops,omitempty"`
	// Input and InputSender name the file of which a received file is a result, according to its worker. In a chain, that is
	// the first input, and Via is the file of the last job. All are shortened by [spool.ShortenPath].
	Input       string `json:"input,omitempty"`
	InputSender string `json:"input_sender,omitempty"`
	Via         string `json:"via,omitempty"`
	// Repeated reports that the collector had already published a delivered file, at some time after Taken.
	Repeated bool `json:"repeated,omitempty"`
	// Retained reports that the outbox keeps a delivered file until it is processed. For a received file, it
	// reports that the inbox has asked an outbox to do so.
	Retained bool `json:"retained,omitempty"`
	// Worker reports that the inbox of a delivered or received file is a worker, or that a file has moved between workers.
	Worker bool `json:"worker,omitempty"`
	// MTime is the modification time of a delivered or received file, from [Seconds]. It distinguishes a new file
	// from a copy of an earlier file with the same content. Events of 0.5.0 lack it.
	MTime int64 `json:"mtime,omitempty"`
	// Superseded reports that the inbox has kept a newer version instead of the delivered or received file, or that a
	// newer version or a resend has ended a discarded or removed job.
	Superseded bool `json:"superseded,omitempty"`
	// Winner is as in [spool.Receipt].
	Winner string `json:"winner,omitempty"`
	// TakenOver reports that the inbox already had the file from another program, so it was not sent.
	TakenOver bool `json:"taken_over,omitempty"`
	// Saved is Size minus the size of the patch, if a delivered file was sent as one.
	Saved int64 `json:"saved,omitempty"`
	// Until is the end of a gap. An event of 0.4.0 lacks it, and its At is a time after the gap.
	Until time.Time `json:"until,omitzero"`
	// Taken is when the outbox claimed the file. It is zero for inbox events.
	Taken    time.Time `json:"taken,omitzero"`
	Attempts int       `json:"attempts,omitempty"`
	Reason   string    `json:"reason,omitempty"` // free text; for Delivered, why the previous attempt failed
	// PossibleDuplicate reports that a delivered or received file may be at another collector too.
	PossibleDuplicate bool `json:"possible_duplicate,omitempty"`
}

// Seconds returns a modification time in whole seconds since 1970, which also survive in an archive or a backup. It
// returns 0 for a time that says nothing: the zero time, or a time outside the years 1970 to 9999.
func Seconds(t time.Time) int64 {
	if t.Unix() < 0 || t.UTC().Year() > 9999 {
		return 0
	}
	return t.Unix()
}

// Entry returns the queue entry that the event describes. For Moved, that is the entry that the file has left.
func (e *Event) Entry() Entry { return EntryOf(cmp.Or(e.FormerID, e.ID), e.Queue) }

// SenderName returns the sender of a received file, or "" if it is unknown. names maps node ids to names.
func (e *Event) SenderName(names map[string]string) string {
	name := cmp.Or(e.Sender, names[e.Peer], e.Peer)
	if name == "" && e.Token != "" {
		return "token " + e.Token
	}
	return name
}

// UnverifiedHops returns the names or ids in Hops. It omits the last hop if that names the sender.
func (e *Event) UnverifiedHops(names map[string]string) (hops []string) {
	for id := range strings.SplitSeq(e.Hops, ", ") {
		hops = append(hops, cmp.Or(names[id], id))
	}
	last := hops[len(hops)-1]
	namesSender := e.Peer == "" && last == e.Sender
	if last == "" || namesSender {
		hops = hops[:len(hops)-1]
	}
	if len(hops) == 0 {
		return nil
	}
	return hops
}

// timeForm is RFC 3339 with microseconds.
const timeForm = "2006-01-02T15:04:05.000000Z07:00"

// appendTo appends the event as a line of JSON. It avoids json.Marshal because a busy node writes
// thousands of events per second.
func (e *Event) appendTo(b []byte) []byte {
	b = append(b, `{"at":"`...)
	b = e.At.UTC().AppendFormat(b, timeForm)
	b = appendText(b, `","event":`, string(e.Kind))
	for _, f := range [...]struct{ key, value string }{
		{`,"name":`, e.Name}, {`,"as":`, e.As}, {`,"id":`, e.ID}, {`,"spool":`, e.Spool}, {`,"queue":`, e.Queue},
		{`,"to":`, e.To}, {`,"peer":`, e.Peer}, {`,"sender":`, e.Sender}, {`,"token":`, e.Token}, {`,"hops":`, e.Hops},
		{`,"former_id":`, e.FormerID}, {`,"reason":`, e.Reason}, {`,"winner":`, e.Winner},
		{`,"input":`, e.Input}, {`,"input_sender":`, e.InputSender}, {`,"via":`, e.Via},
	} {
		if f.value != "" {
			b = appendText(b, f.key, f.value)
		}
	}
	b = strconv.AppendInt(append(b, `,"size":`...), e.Size, 10)
	if e.SHA != (spool.Digest{}) {
		b = append(hex.AppendEncode(append(b, `,"sha256":"`...), e.SHA[:]), '"')
	}
	if e.Saved != 0 {
		b = strconv.AppendInt(append(b, `,"saved":`...), e.Saved, 10)
	}
	if e.MTime != 0 {
		b = strconv.AppendInt(append(b, `,"mtime":`...), e.MTime, 10)
	}
	if !e.Taken.IsZero() {
		b = append(e.Taken.UTC().AppendFormat(append(b, `,"taken":"`...), timeForm), '"')
	}
	if !e.Until.IsZero() {
		b = append(e.Until.UTC().AppendFormat(append(b, `,"until":"`...), timeForm), '"')
	}
	if e.Verified {
		b = append(b, `,"verified":true`...)
	}
	if e.Superseded {
		b = append(b, `,"superseded":true`...)
	}
	if e.TakenOver {
		b = append(b, `,"taken_over":true`...)
	}
	if e.Repeated {
		b = append(b, `,"repeated":true`...)
	}
	if e.Retained {
		b = append(b, `,"retained":true`...)
	}
	if e.Worker {
		b = append(b, `,"worker":true`...)
	}
	if e.Attempts > 0 {
		b = strconv.AppendInt(append(b, `,"attempts":`...), int64(e.Attempts), 10)
	}
	if e.PossibleDuplicate {
		b = append(b, `,"possible_duplicate":true`...)
	}
	return append(b, '}', '\n')
}

// timeText returns the time of an encoded event without decoding it. Such texts sort like their times.
// ok is false if the line is not a whole event.
func timeText(line []byte) (at []byte, ok bool) {
	const length = len("2006-01-02T15:04:05.000000Z")
	rest, ok := bytes.CutPrefix(line, []byte(`{"at":"`))
	hasTime := ok && len(rest) > length && rest[length] == '"'
	isWhole := bytes.HasSuffix(rest, []byte("}\n")) && bytes.IndexByte(rest, 0) < 0
	if !hasTime || !isWhole {
		return nil, false
	}
	return rest[:length], true
}

func formatTime(t time.Time) []byte { return t.UTC().AppendFormat(nil, timeForm) }

// parseTime is the inverse of formatTime. It returns the zero time for any other text.
func parseTime(text []byte) time.Time {
	t, _ := time.Parse(timeForm, string(text))
	return t
}

func appendText(b []byte, key, value string) []byte { return appendQuoted(append(b, key...), value) }

// appendQuoted appends s as a JSON string. Each string has exactly one encoding, so Find can search
// for the encoded bytes.
func appendQuoted(b []byte, s string) []byte {
	plain := utf8.ValidString(s)
	for i := 0; plain && i < len(s); i++ {
		plain = s[i] >= 0x20 && s[i] != '"' && s[i] != '\\' && s[i] != 0x7f
	}
	if !plain {
		quoted, _ := json.Marshal(s) // a string always encodes
		return append(b, quoted...)
	}
	return append(append(append(b, '"'), s...), '"')
}

// Claim identifies a file of an outbox in all its queues and at all stand-ins. A move gives a file a new Claim.
// It is comparable.
type Claim struct {
	id    spool.ID
	other string // an id that no outbox has issued
}

// ClaimOf returns the Claim of the file with the given id.
func ClaimOf(id string) Claim { return EntryOf(id, "").Claim }

// Entry identifies the entry of a file in one queue. It stays the same when the queue gives the file to a
// stand-in, whose events have another id and another queue. It is comparable.
type Entry struct {
	Claim
	destination string // the cluster if any of its collectors may take the file, and otherwise the queue
}

// EntryOf returns the Entry that an event with the given id and queue belongs to.
func EntryOf(id, queue string) Entry {
	parsed, err := spool.ParseID(id)
	if err != nil {
		return Entry{Claim{other: id}, queue}
	}
	claim, mayFailOver := outbox.ClaimOf(parsed)
	if mayFailOver {
		queue, _, _ = strings.Cut(queue, "@")
	}
	return Entry{Claim{id: claim}, queue}
}

// seqOf returns the end of an id, which all ids of an Entry have in common.
func seqOf(id string) string { return id[strings.LastIndexByte(id, '.')+1:] }
