package httplink

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/link"
	"github.com/bucket-relay/bucket-relay/node/linktest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// newBusyMachinePool returns a pool with a long connect timeout. A busy machine can exceed the default, and these
// tests have no uploader that retries.
func newBusyMachinePool(cfg Config) *Pool {
	cfg.Access.Route = func(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
		d.Timeout = time.Minute
		return d.Dial(ctx, address)
	}
	return NewPool(cfg)
}

func newTestPool(t *testing.T) *Pool {
	t.Helper()
	p := newBusyMachinePool(Config{NodeID: "n1"})
	t.Cleanup(p.Close)
	return p
}

func TestConformanceWithRelayCollector(t *testing.T) {
	linktest.Run(t, newTestPool(t).Open, linktest.StartCollector)
}

func TestConformanceWithAcknowledgingCollector(t *testing.T) {
	linktest.Run(t, newTestPool(t).Open, linktest.StartAcknowledgingCollector)
}

// In a static network the endpoint has no ids, so the link must allow for a Node.js collector.
func TestConformanceWithoutIDs(t *testing.T) {
	linktest.Run(t, newTestPool(t).Open, func(t *testing.T) *linktest.Collector {
		c := linktest.StartCollector(t)
		c.Endpoint = link.Endpoint{Address: c.Endpoint.Address}
		return c
	})
}

func TestConformanceWithLegacyCollector(t *testing.T) {
	linktest.Run(t, newTestPool(t).Open, linktest.StartLegacyCollector)
}

func TestConformanceOfLegacyLink(t *testing.T) {
	p := newTestPool(t)
	linktest.Run(t, func(to link.Endpoint) link.Link { return legacyLink{p.client, to} }, linktest.StartLegacyCollector)
}

func TestConformanceWithRateLimit(t *testing.T) {
	linktest.Run(t, link.NewRateLimit(1<<30).Wrap(newTestPool(t).Open), linktest.StartCollector)
}

func TestConformanceWithCompression(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *linktest.Collector{
		"current": linktest.StartCollector, "acknowledging": linktest.StartAcknowledgingCollector,
		"older": linktest.StartOlderCollector, "legacy": linktest.StartLegacyCollector,
	} {
		t.Run(name, func(t *testing.T) {
			if name == "acknowledging" || name == "legacy" { // the quick tier tests these collectors only without compression
				tier.Full(t)
			}
			p := newBusyMachinePool(Config{NodeID: "n1", Compress: compress.Always})
			t.Cleanup(p.Close)
			linktest.Run(t, p.Open, start)
		})
	}
}
