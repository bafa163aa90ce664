package httpapi

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// headerForwarded marks a request that one node forwards to another for a client. Its value is the
// ID that ensures that a retried change is applied only once.
const headerForwarded = "Relay-Forwarded"

// headerSite, in a forwarded request, has the site that the client's token names.
const headerSite = "Relay-Forwarded-Site"

// headerAwaitElection stands for [Access.AwaitsElection].
const headerAwaitElection = "Relay-Await-Election"

// maxRequestID limits that ID in bytes. Raft log commands have the same limit.
const maxRequestID = 64

type (
	outgoingKey struct{}
	incomingKey struct{}
	siteKey     struct{}
)

// Forward returns a context that makes a [Client] mark its requests as forwarded, so that the
// recipient does not forward them again. requestID identifies the change. It must have 1–64 bytes
// and pass fsm.CheckIdent.
func Forward(ctx context.Context, requestID string) context.Context {
	return context.WithValue(ctx, outgoingKey{}, requestID)
}

// Forwarded reports whether another node forwarded the request with this context.
func Forwarded(ctx context.Context) bool { return RequestID(ctx) != "" }

// RequestID returns the ID of the change in a forwarded request, or "" for any other request.
func RequestID(ctx context.Context) string {
	id, _ := ctx.Value(incomingKey{}).(string)
	return id
}

// WithSite returns the context for a change that the holder of a site's token has requested. The name
// stays with the change when it is forwarded.
func WithSite(ctx context.Context, site string) context.Context {
	return context.WithValue(ctx, siteKey{}, site)
}

// SiteOf returns the name that was passed to WithSite on this node or on the forwarding node, or "".
func SiteOf(ctx context.Context) string {
	site, _ := ctx.Value(siteKey{}).(string)
	return site
}

type heartbeatKey struct{}

// IsHeartbeat reports whether the registration with this context only repeats an entry of the local
// table, on behalf of a poll.
func IsHeartbeat(ctx context.Context) bool { return ctx.Value(heartbeatKey{}) != nil }

// AsHeartbeat returns a context for which IsHeartbeat is true.
func AsHeartbeat(ctx context.Context) context.Context {
	return context.WithValue(ctx, heartbeatKey{}, struct{}{})
}

// markForwarded sets headerForwarded on an outgoing request if its context comes from Forward.
func markForwarded(req *http.Request) {
	if id, ok := req.Context().Value(outgoingKey{}).(string); ok {
		req.Header.Set(headerForwarded, id)
		if site := SiteOf(req.Context()); site != "" {
			req.Header.Set(headerSite, site)
		}
	}
}

// ReadForwarded stores the Relay-Forwarded header of an incoming request in its context. It rejects a
// malformed header, because ignoring it would let the request be forwarded again. It returns a
// request even with an error.
func ReadForwarded(r *http.Request) (*http.Request, error) {
	ids := r.Header.Values(headerForwarded)
	if len(ids) == 0 {
		return r, nil
	}
	if len(ids) > 1 || len(ids[0]) > maxRequestID || fsm.CheckIdent(ids[0]) != nil {
		return r, Problemf(ErrBadHeader, "%s: want one id of at most %d bytes", headerForwarded, maxRequestID)
	}
	ctx := WithSite(r.Context(), r.Header.Get(headerSite))
	return r.WithContext(context.WithValue(ctx, incomingKey{}, ids[0])), nil
}

type electionKey struct{}

// ReadAwaitsElection stores in the context of an incoming request whether its client has set [Access.AwaitsElection].
func ReadAwaitsElection(r *http.Request) *http.Request {
	if r.Header.Get(headerAwaitElection) == "" {
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), electionKey{}, struct{}{}))
}

// AwaitsElection returns what ReadAwaitsElection has stored.
func AwaitsElection(ctx context.Context) bool { return ctx.Value(electionKey{}) != nil }

type indexKey struct{}

// TellIndex records the index of the first table that includes a change, for use in the response.
// ctx is the context of the request for the change. A [Client] calls TellIndex when another node
// has made the change.
func TellIndex(ctx context.Context, index uint64) {
	if recorded, ok := ctx.Value(indexKey{}).(*atomic.Uint64); ok {
		recorded.Store(index)
	}
}

// WithIndexSlot returns a context for a request, and the variable in which TellIndex stores the index.
func WithIndexSlot(ctx context.Context) (context.Context, *atomic.Uint64) {
	index := new(atomic.Uint64)
	return context.WithValue(ctx, indexKey{}, index), index
}
