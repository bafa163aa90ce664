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
	Delivered Kind = "delivered" // a collector returned a receipt
	Received  Kind = "received"  // published in an inbox
	SetAside  Kind = "set-aside" // became a dead letter
	Retried   Kind = "retried"   // an operator retried the dead letter
	Moved     Kind = "moved"     // moved to another queue
	Removed   Kind = "removed"   // an operator removed the file or its queue
	Vanished  Kind = "vanished"  // disappeared from its queue for an unknown reason

	missed Kind = "missed" // Size is the number of events that were dropped
)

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
	// Taken is when the outbox claimed the file. It is zero for inbox events.
	Taken    time.Time `json:"taken,omitzero"`
	Attempts int       `json:"attempts,omitempty"`
	Reason   string    `json:"reason,omitempty"` // free text; for Delivered, why the previous attempt failed
	// PossibleDuplicate reports that a delivered or received file may be at another collector too.
	PossibleDuplicate bool `json:"possible_duplicate,omitempty"`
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
