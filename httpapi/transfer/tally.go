package transfer

import (
	"net/http"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Tallies remembers what each inbox has confirmed to one outbox. Its methods must be safe for concurrent use, and must
// not block.
type Tallies interface {
	// Outbox returns the id of the outbox.
	Outbox() spool.SpoolID
	// Confirmed returns the highest recorded tally of a collector, or the zero tally.
	Confirmed(collector string) spool.Tally
	// Record records a tally from a response. Responses may arrive in any order.
	Record(collector string, t spool.Tally)
}

// tallyingInbox is an [Inbox] that may keep tallies; see inbox.Inbox.Tally.
type tallyingInbox interface {
	Tally(outbox spool.SpoolID) (spool.Tally, bool)
	CountIdentical(outbox spool.SpoolID, confirmed spool.Tally, files int) error
}

// setTallyHeader adds the confirmed tally to a request.
func (c *Client) setTallyHeader(req *http.Request, to link.Endpoint) {
	if c.tallies != nil {
		req.Header.Set(headerTally, c.tallies.Outbox().String()+"="+formatTally(c.tallies.Confirmed(to.TableID)))
	}
}

// recordTally records the tally of a response, if it has one.
func (c *Client) recordTally(resp *http.Response, from link.Endpoint) {
	if c.tallies == nil {
		return
	}
	if tally, err := parseTally(resp.Header.Get(headerTally)); err == nil {
		c.tallies.Record(from.TableID, tally)
	}
}

// statedTally is the content of headerTally in a request.
type statedTally struct {
	outbox    spool.SpoolID
	confirmed *spool.Tally // nil without the header
}

func (s *statedTally) parse(text string) error {
	id, rest, _ := strings.Cut(text, "=")
	outbox, idErr := spool.ParseSpoolID(id)
	tally, err := parseTally(rest)
	if idErr != nil || err != nil {
		return errMalformed
	}
	*s = statedTally{outbox, &tally}
	return nil
}

// tallyOf returns the inbox, and the tally that an authorized request states, with the inbox's id for the outbox. The
// result ok is false unless both ends keep tallies.
func (c *Collector) tallyOf(r *http.Request, space keySpace) (_ tallyingInbox, _ statedTally, ok bool) {
	var stated statedTally
	p := headerParser{h: r.Header}
	p.read(headerTally, stated.parse)
	if stated.confirmed == nil {
		return nil, stated, false
	}
	box, isTallying := c.cfg.Inbox().(tallyingInbox)
	outbox, err := space.outbox(stated.outbox)
	stated.outbox = outbox
	return box, stated, isTallying && err == nil
}

// confirmTally adds the inbox's tally to the response to an authorized request, after its files are published. It
// stores nothing, so the inbox records a rollback only with the next file.
func (c *Collector) confirmTally(w http.ResponseWriter, r *http.Request) {
	box, stated, ok := c.tallyOf(r, c.keySpaceOf(r).forQuery())
	if !ok {
		return
	}
	if tally, ok := box.Tally(stated.outbox); ok {
		w.Header().Set(headerTally, formatTally(tally.Reconcile(*stated.confirmed)))
	}
}

// countIdentical adds the identical files of a comparison to the inbox's tally, if the request states a tally. Like an
// upload, it binds the outbox id, so that no other sender can change that tally.
func (c *Collector) countIdentical(r *http.Request, matches []spool.Match) error {
	var identical int
	for _, match := range matches {
		if match == spool.MatchSame {
			identical++
		}
	}
	if identical == 0 {
		return nil
	}
	box, stated, ok := c.tallyOf(r, c.keySpaceOf(r))
	if !ok {
		return nil
	}
	return box.CountIdentical(stated.outbox, *stated.confirmed, identical)
}

func formatTally(t spool.Tally) string { return formatCount(t.Rollbacks) + "." + formatCount(t.Files) }

func parseTally(text string) (t spool.Tally, err error) {
	rollbacks, files, _ := strings.Cut(text, ".")
	t.Rollbacks, err = parseCount(rollbacks)
	if err != nil {
		return t, err
	}
	t.Files, err = parseCount(files)
	return t, err
}
