package httplink

import (
	"context"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Config configures a [Pool]. The zero value is usable.
type Config = transfer.ClientConfig

// Pool holds the HTTP connections that its links share. It is safe for concurrent use.
type Pool struct{ client *transfer.Client }

// NewPool returns a pool without connecting.
func NewPool(cfg Config) *Pool { return &Pool{transfer.NewClient(cfg)} }

// Open returns a new link to a collector of any kind. It is a [link.Opener].
func (p *Pool) Open(to link.Endpoint) link.Link { return &relayLink{client: p.client, to: to} }

// InboxState asks a collector whether its inbox replaces files, and for its id.
func (p *Pool) InboxState(ctx context.Context, to link.Endpoint) (transfer.InboxState, error) {
	return p.client.InboxState(ctx, to)
}

// Replacement is [transfer.Client.Replacement].
func (p *Pool) Replacement(ctx context.Context, to link.Endpoint) (transfer.Replacement, error) {
	return p.client.Replacement(ctx, to)
}

// TakeOver is [transfer.Client.TakeOver].
func (p *Pool) TakeOver(ctx context.Context, to link.Endpoint, cluster string, q spool.Takeover) (spool.Matches, error) {
	return p.client.TakeOver(ctx, to, cluster, q)
}

// HasShownReplace is [transfer.Client.HasShownReplace].
func (p *Pool) HasShownReplace(to link.Endpoint) bool { return p.client.HasShownReplace(to) }

// WireBytes returns how many bytes the pool's links have exchanged with host:port, after compression
// and without TCP, IP or a tunnel's own TLS.
func (p *Pool) WireBytes(address string) uint64 { return p.client.WireBytes(address) }

// Close closes idle connections. Calls in flight continue until they finish or their contexts end.
func (p *Pool) Close() { p.client.Close() }
