package transfer

import (
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file holds the collector's part in retaining files until they are processed.

// ask responds with the processing states of the files in a query. It changes nothing.
func (c *Collector) ask(r *http.Request, body io.Reader) (responseFunc, error) {
	query, keys, err := c.readKeys(r, body)
	if err != nil {
		return nil, err
	}
	states, err := statesIn(c.cfg.Inbox(), keys)
	if err != nil {
		return nil, err
	}
	return statesResponse(query, states)
}

// readKeys returns the body of a query, and its idempotency keys as the inbox knows them. They can name only files of
// the request's sender. Only a request for a worker's load may be empty.
func (c *Collector) readKeys(r *http.Request, body io.Reader) (query []byte, keys []string, err error) {
	o, err := parseOffer(r.Header)
	if err != nil {
		return nil, nil, err
	}
	space := c.keySpaceOf(r).forQuery()
	if _, err := c.check(link.Offer{Cluster: o.Cluster}, space); err != nil {
		return nil, nil, err
	}
	query, err = readQuery(body, maxQueryBytes)
	mayAskForLoad := actionOf(r) == pathFollow || actionOf(r) == pathInspect
	asksForLoad := mayAskForLoad && len(query) == 0 && orderOf(r) == ""
	if err != nil || asksForLoad {
		return nil, nil, err
	}
	keys, err = decodeQuery(query)
	if err != nil {
		return nil, nil, err
	}
	for i, key := range keys {
		keys[i], err = space.scoped(key)
		if err != nil {
			return nil, nil, unavailable(err)
		}
	}
	return query, keys, nil
}

func statesResponse(query []byte, states []spool.Processing) (responseFunc, error) {
	response, err := encodeStates(query, states)
	if err != nil {
		return nil, unavailable(err)
	}
	return func(w http.ResponseWriter) {
		w.Header().Set("Content-Type", statesType)
		_, _ = w.Write(response) // the peer may have disconnected
	}, nil
}

// readQuery reads the body of a query, which may have up to limit bytes.
func readQuery(body io.Reader, limit int) ([]byte, error) {
	query, err := io.ReadAll(io.LimitReader(body, int64(limit)+1))
	switch {
	case err != nil && !isInterrupted(err):
		return nil, fmt.Errorf("%w: %w", httpapi.ErrShort, err)
	case len(query) > limit:
		return nil, fmt.Errorf("%w: the query exceeds the limit of %d bytes", httpapi.ErrTooLarge, limit)
	}
	return query, err
}

// statesIn returns one state for each of the scoped keys.
func statesIn(in Inbox, keys []string) ([]spool.Processing, error) {
	if !in.AcknowledgesProcessed() {
		// A 405 makes the sender repeat its files, so it must not come from an inbox that is only not open yet.
		if _, err := in.Knows(keys[0]); err != nil {
			return nil, unavailable(err)
		}
		return nil, httpapi.Problemf(httpapi.ErrMethod, "this inbox does not have the setting `acknowledge: processed`")
	}
	states, err := in.States(keys)
	if err != nil {
		return nil, unavailable(err)
	}
	if len(states) != len(keys) {
		return nil, unavailable(fmt.Errorf("the inbox returned %d states for %d files", len(states), len(keys)))
	}
	return states, nil
}

// unavailable returns an error that results in 503, whichever sentinels err wraps.
func unavailable(err error) error {
	return fmt.Errorf("%w: %s", httpapi.ErrUnavailable, strings.TrimPrefix(err.Error(), httpapi.ErrUnavailable.Error()+": "))
}

// inboxFor returns the function that provides the inbox for the files of a request. If the request has
// Relay-After, the inbox must know that file. The function then always returns that inbox, because an
// inbox that replaces it during the request has not been checked.
func (c *Collector) inboxFor(r *http.Request, keys keySpace) (func() Inbox, error) {
	var after string
	p := headerParser{h: r.Header}
	p.read(headerAfter, func(s string) (err error) { after, err = parseKey(s); return })
	if p.err != nil || after == "" {
		return c.cfg.Inbox, p.err
	}
	after, err := keys.forQuery().scoped(after)
	if err != nil {
		return nil, unavailable(err)
	}
	in := c.cfg.Inbox()
	switch known, err := in.Knows(after); {
	case err != nil:
		return nil, unavailable(err)
	case !known:
		return nil, httpapi.ErrAfterUnknown
	}
	return func() Inbox { return in }, nil
}

// announceRetain adds Relay-Acknowledge to a response if the sender should retain the receipt's file.
func announceRetain(h http.Header, r spool.Receipt) {
	if r.Retain && !r.Settled {
		h.Set(headerAcknowledge, acknowledgeProcessed)
	}
}
