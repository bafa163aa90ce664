package history

import (
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Kind says what happened to a file.
type Kind string

// The kinds of events.
const (
	Delivered Kind = "delivered" // a collector has given a receipt for it
	Received  Kind = "received"  // it was published in an inbox
	SetAside  Kind = "set-aside" // nobody sends it any more, for a reason
	Retried   Kind = "retried"   // somebody has put it back on its way after that
	Moved     Kind = "moved"     // it went to another queue
	Removed   Kind = "removed"   // somebody has removed it, or its queue
	Vanished  Kind = "vanished"  // it was gone from its queue, and nobody knows why

	missed Kind = "missed" // as many events as Size says have no line
)

// Event is what happened to one file at one time. Empty fields are left out on disk.
type Event struct {
	At    time.Time    `json:"at"` // UTC
	Kind  Kind         `json:"event"`
	Name  string       `json:"name,omitempty"`
	As    string       `json:"as,omitempty"` // the name that it was published under, if that is another
	ID    string       `json:"id,omitempty"`
	Size  int64        `json:"size"` // in bytes
	SHA   spool.Digest `json:"sha256,omitzero"`
	Spool string       `json:"spool,omitempty"` // the outbox, or the collector of the inbox
	Queue string       `json:"queue,omitempty"` // <cluster>@<collector> that it was for
	To    string       `json:"to,omitempty"`    // Moved: the queue that it went to
	Peer  string       `json:"peer,omitempty"`  // id of the node that it went to, or came from
	// Taken is when the outbox took the file; zero in an inbox.
	Taken    time.Time `json:"taken,omitzero"`
	Attempts int       `json:"attempts,omitempty"`
	Reason   string    `json:"reason,omitempty"` // in words; of a delivered file, why the try before failed
	// PossibleDuplicate reports that a delivered or received file may be at another collector too.
	PossibleDuplicate bool `json:"possible_duplicate,omitempty"`
}

// timeForm is RFC 3339 with microseconds.
const timeForm = "2006-01-02T15:04:05.000000Z07:00"

// appendTo writes the event as a line. It is json.Marshal by hand, since a busy node writes
// thousands a second.
func (e *Event) appendTo(b []byte) []byte {
	b = append(b, `{"at":"`...)
	b = e.At.UTC().AppendFormat(b, timeForm)
	b = appendText(b, `","event":`, string(e.Kind))
	for _, f := range [...]struct{ key, value string }{
		{`,"name":`, e.Name}, {`,"as":`, e.As}, {`,"id":`, e.ID}, {`,"spool":`, e.Spool}, {`,"queue":`, e.Queue},
		{`,"to":`, e.To}, {`,"peer":`, e.Peer}, {`,"reason":`, e.Reason},
	} {
		if f.value != "" {
			b = appendText(b, f.key, f.value)
		}
	}
	b = strconv.AppendInt(append(b, `,"size":`...), e.Size, 10)
	if e.SHA != (spool.Digest{}) {
		b = append(hex.AppendEncode(append(b, `,"sha256":"`...), e.SHA[:]), '"')
	}
	if !e.Taken.IsZero() {
		b = append(e.Taken.UTC().AppendFormat(append(b, `,"taken":"`...), timeForm), '"')
	}
	if e.Attempts > 0 {
		b = strconv.AppendInt(append(b, `,"attempts":`...), int64(e.Attempts), 10)
	}
	if e.PossibleDuplicate {
		b = append(b, `,"possible_duplicate":true`...)
	}
	return append(b, '}', '\n')
}

func appendText(b []byte, key, value string) []byte { return appendQuoted(append(b, key...), value) }

// appendQuoted writes a JSON string. One text has one form, so that lines can be found by it.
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
