package ui

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
)

// Watcher keeps the picture of a relay for those who watch it. Every method may
// be called at any time from any goroutine.
//
// One goroutine, watchLoop, owns everything known about the nodes; it runs while
// there is at least one viewer, and there is never more than one of it.
type Watcher struct {
	cfg    Config
	log    *slog.Logger
	wg     sync.WaitGroup
	closed chan struct{} // closed by Close: every stream ends

	model *model // of watchLoop alone

	mu      sync.Mutex
	closing bool
	viewers map[*viewer]bool
	latest  []byte             // the last picture of the run under way; nil before its first
	cancel  context.CancelFunc // of that run; nil while nobody watches
	ended   chan struct{}      // closed when the last run that was started has ended
}

// viewer is one who watches. pictures holds the newest picture only: one that is
// slow misses those between, and makes nobody wait.
type viewer struct{ pictures chan []byte }

// Open returns a watcher of the relay. It asks nobody anything before somebody
// watches. Errors wrap ErrConfig.
func Open(cfg Config) (*Watcher, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	w := &Watcher{
		cfg: cfg, log: cfg.Logger, closed: make(chan struct{}), viewers: map[*viewer]bool{}, model: newModel(),
	}
	for _, addr := range cfg.Nodes {
		if _, err := w.model.add(addr, true); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	return w, nil
}

// Close ends every stream, stops asking and waits until that is so. It returns
// nil always, and may be called again.
func (w *Watcher) Close() error {
	w.mu.Lock()
	if !w.closing {
		w.closing = true
		close(w.closed)
	}
	if w.cancel != nil {
		w.cancel()
		w.cancel = nil
	}
	w.mu.Unlock()
	w.wg.Wait()
	w.model.close()
	return nil
}

// watch begins to watch; leave ends it. The first viewer starts the questions.
// ErrClosed, ErrCrowded.
func (w *Watcher) subscribe() (*viewer, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closing {
		return nil, ErrClosed
	}
	if len(w.viewers) >= MaxWatchers {
		return nil, ErrCrowded
	}
	v := &viewer{pictures: make(chan []byte, 1)}
	w.viewers[v] = true
	if w.cancel == nil {
		w.startLocked()
	} else if w.latest != nil {
		v.pictures <- w.latest
	}
	return v, nil
}

// leave ends what watch began. The last one out stops the questions.
func (w *Watcher) unsubscribe(v *viewer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.viewers, v)
	if len(w.viewers) == 0 && w.cancel != nil {
		w.cancel()
		w.cancel = nil
	}
}

// startLocked starts a run of watchLoop, after the one before it, which owns the
// board until it has ended.
func (w *Watcher) startLocked() {
	ctx, cancel := context.WithCancel(context.Background())
	before, ended := w.ended, make(chan struct{})
	w.latest, w.cancel, w.ended = nil, cancel, ended
	w.wg.Go(func() {
		defer close(ended)
		if before != nil {
			<-before
		}
		w.watchLoop(ctx)
	})
}

// show hands a picture to every viewer, unless the run that drew it was stopped:
// a newer one may have begun.
func (w *Watcher) broadcast(ctx context.Context, picture []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	w.latest = picture
	for v := range w.viewers {
		select {
		case <-v.pictures: // not fetched yet: this one is newer
		default:
		}
		v.pictures <- picture
	}
}
