package notify

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// Config configures a Notifier. All fields but Proxy and Peers are required.
type Config struct {
	Node    string        // the node's name
	Machine *dial.Machine // posts the messages
	DataDir string
	Proxy   string        // the setting network.proxy
	Peers   func() []Peer // must not block
	Logger  *slog.Logger
}

// Notifier reports a node's problems to its webhooks. Safe for concurrent use.
type Notifier struct {
	cfg       Config
	transport http.RoundTripper
	store     *store        // set by Loop before it starts a webhook
	changed   chan struct{} // capacity 1: Configure was called

	mu      sync.Mutex // guards the fields below
	wanted  []config.Webhook
	running []*webhook // in the order of the configuration; only Loop replaces it
}

// New returns a Notifier without webhooks.
func New(cfg Config) *Notifier {
	return &Notifier{cfg: cfg, transport: newTransport(cfg.Machine, cfg.Proxy), changed: make(chan struct{}, 1)}
}

// Configure replaces the webhooks, without waiting. A new webhook is told about all current problems.
// An unchanged webhook that is failing retries at once.
func (n *Notifier) Configure(hooks []config.Webhook) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wanted = hooks
	await.Signal(n.changed)
}

// Loop runs the webhooks until ctx ends, and waits until they have stopped. Call it once.
func (n *Notifier) Loop(ctx context.Context, samples *status.Sampler) {
	n.store = openStore(n.cfg.DataDir, n.cfg.Logger)
	for {
		select {
		case <-ctx.Done():
			for _, w := range n.webhooks() {
				<-w.stopped
			}
			return
		case <-n.changed:
			n.reconfigure(ctx, samples)
		}
	}
}

// Issues returns an issue of the node for each webhook whose last attempt failed.
func (n *Notifier) Issues() (issues []health.Issue) {
	for _, w := range n.webhooks() {
		if issue := w.issue.Load(); issue != nil {
			issues = append(issues, *issue)
		}
	}
	return issues
}

func (n *Notifier) webhooks() []*webhook {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.running
}

// reconfigure stops the webhooks that have changed or moved, and starts the missing ones.
func (n *Notifier) reconfigure(ctx context.Context, samples *status.Sampler) {
	n.mu.Lock()
	wanted := slices.Clone(n.wanted)
	running := n.running
	n.mu.Unlock()
	next := make([]*webhook, len(wanted))
	for i, w := range running {
		if i < len(wanted) && w.settings == wanted[i] {
			next[i] = w
			await.Signal(w.wake)
			continue
		}
		w.stop()
		<-w.stopped
	}
	n.store.keepOnly(wanted)
	for i, settings := range wanted {
		if next[i] == nil {
			next[i] = n.newWebhook(i, settings)
			life, stop := context.WithCancel(ctx)
			next[i].stop = stop
			go next[i].loop(life, samples)
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.running = next
}
