package ui

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
)

// Watcher maintains the picture of a relay for its viewers. It is safe for concurrent use.
//
// The watchLoop goroutine owns all node state. It runs while there is at least one viewer, and two
// instances never run at the same time.
type Watcher struct {
	cfg    Config
	log    *slog.Logger
	wg     sync.WaitGroup
	closed chan struct{} // closed by Close to end all streams

	model *model // owned by watchLoop

	mu      sync.Mutex
	closing bool
	viewers map[*viewer]bool
	latest  []byte             // latest picture of the current run; nil before its first
	cancel  context.CancelFunc // ends the current run; nil if there are no viewers
	ended   chan struct{}      // closed when the most recent run has ended
}

// viewer is one subscriber. pictures holds only the newest picture, so a slow viewer skips
// pictures and blocks nothing.
type viewer struct{ pictures chan []byte }

// Open returns a watcher. It sends no requests until the first viewer connects. Errors wrap
// ErrConfig.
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

// Close ends all streams and waits until polling has stopped. It is idempotent and always returns
// nil.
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

// subscribe adds a viewer, and starts polling if it is the first. It returns ErrClosed or
// ErrCrowded on failure.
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

// unsubscribe removes a viewer, and stops polling if it was the last.
func (w *Watcher) unsubscribe(v *viewer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.viewers, v)
	if len(w.viewers) == 0 && w.cancel != nil {
		w.cancel()
		w.cancel = nil
	}
}

// startLocked starts a run of watchLoop. The run first waits for the previous run, which owns the
// model until it ends.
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

// broadcast sends a picture to every viewer. It does nothing if the run of ctx was stopped,
// because a newer run may have started.
func (w *Watcher) broadcast(ctx context.Context, picture []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	w.latest = picture
	for v := range w.viewers {
		select {
		case <-v.pictures: // discard the unread, older picture
		default:
		}
		v.pictures <- picture
	}
}
