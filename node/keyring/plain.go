package keyring

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// PlainClient describes a client that still sends unencrypted requests.
type PlainClient struct {
	Address  string
	Requests uint64
	Last     time.Time
}

// maxPlainClients limits the number of recorded clients. Requests from further clients count only
// toward the total.
const maxPlainClients = 1000

// plainClients counts requests without encryption. Safe for concurrent use.
type plainClients struct {
	mu    sync.Mutex
	by    map[string]PlainClient
	total uint64
}

// RecordPlain counts an unencrypted request from address, a host:port.
func (p *plainClients) RecordPlain(address string, now time.Time) {
	host := hostOf(address)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total++
	c, known := p.by[host]
	if !known && len(p.by) >= maxPlainClients {
		return
	}
	if p.by == nil {
		p.by = make(map[string]PlainClient)
	}
	p.by[host] = PlainClient{host, c.Requests + 1, now}
}

// Plain returns the number of unencrypted requests and their clients, most recent first.
func (p *plainClients) Plain() (total uint64, clients []PlainClient) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.by {
		clients = append(clients, c)
	}
	slices.SortFunc(clients, func(a, b PlainClient) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Address, b.Address)) })
	return p.total, clients
}
