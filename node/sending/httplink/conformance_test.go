package httplink

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/linktest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// newPoolWith returns a pool on the test's machine. It is closed when the test ends.
func newPoolWith(t *testing.T, cfg Config) *Pool {
	cfg.Access.From = simnet.Machine(t)
	p := NewPool(cfg)
	t.Cleanup(p.Close)
	return p
}

func newTestPool(t *testing.T) *Pool { return newPoolWith(t, Config{NodeID: "n1"}) }

func newTestOpener(t *testing.T) link.Opener { return newTestPool(t).Open }

func TestConformanceWithRelayCollector(t *testing.T) {
	linktest.Run(t, newTestOpener, linktest.StartCollector)
}

func TestConformanceWithAcknowledgingCollector(t *testing.T) {
	linktest.Run(t, newTestOpener, linktest.StartAcknowledgingCollector)
}

func TestConformanceWithWorker(t *testing.T) {
	linktest.Run(t, newTestOpener, linktest.StartWorker)
}

// In a static network the endpoint has no ids, so the link must allow for a Node.js collector.
func TestConformanceWithoutIDs(t *testing.T) {
	linktest.Run(t, newTestOpener, func(t *testing.T) *linktest.Collector {
		c := linktest.StartCollector(t)
		c.Endpoint = link.Endpoint{Address: c.Endpoint.Address}
		return c
	})
}

func TestConformanceWithLegacyCollector(t *testing.T) {
	linktest.Run(t, newTestOpener, linktest.StartLegacyCollector)
}

func TestConformanceOfLegacyLink(t *testing.T) {
	linktest.Run(t, func(t *testing.T) link.Opener {
		p := newTestPool(t)
		return func(to link.Endpoint) link.Link { return legacyLink{p.client, to} }
	}, linktest.StartLegacyCollector)
}

func TestConformanceWithRateLimit(t *testing.T) {
	linktest.Run(t, func(t *testing.T) link.Opener {
		return link.NewRateLimit(1 << 30).Wrap(newTestOpener(t))
	}, linktest.StartCollector)
}

func TestConformanceWithCompression(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *linktest.Collector{
		"current": linktest.StartCollector, "acknowledging": linktest.StartAcknowledgingCollector,
		"proxied": linktest.StartProxiedCollector, "legacy": linktest.StartLegacyCollector, "worker": linktest.StartWorker,
	} {
		t.Run(name, func(t *testing.T) {
			if name == "acknowledging" || name == "legacy" { // the standard tier tests these collectors only without compression
				tier.Full(t)
			}
			linktest.Run(t, func(t *testing.T) link.Opener {
				return newPoolWith(t, Config{NodeID: "n1", Compress: compress.Always}).Open
			}, start)
		})
	}
}
