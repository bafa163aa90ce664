package ui

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	// MaxWatchers is how many may watch at the same time; one more is answered 503.
	MaxWatchers = 64
	// MaxNodes bounds the picture. Members beyond it are not drawn.
	MaxNodes = 64

	// interval is the pause between two questions to a node while somebody watches.
	// A picture is sent no more often, save when a node comes or goes.
	interval = 250 * time.Millisecond
	// answerTime is how long a node may take to answer. It is asked once more for
	// half as long before it counts as down, so a node that hangs is grey after
	// less than two seconds.
	pollTimeout = 800 * time.Millisecond
)

// Config says which relay to watch.
type Config struct {
	// Nodes are addresses of the admin API, host:port or http://host:port; at
	// least one. Other members of their network are found through them.
	Nodes []string
	// Logger hears of nodes that come and go; nil discards.
	Logger *slog.Logger

	timeout time.Duration // for tests; 0: answerTime
}

// withDefaults fills in what is not set.
func (c Config) withDefaults() Config {
	if c.timeout == 0 {
		c.timeout = pollTimeout
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// Validate reports everything that is wrong, as one error that wraps ErrConfig.
func (c Config) Validate() error {
	var errs []error
	if len(c.Nodes) == 0 {
		errs = append(errs, errors.New("nodes: want the address of at least one"))
	}
	if len(c.Nodes) > MaxNodes {
		errs = append(errs, fmt.Errorf("nodes: %d, at most %d can be drawn", len(c.Nodes), MaxNodes))
	}
	seen := map[string]bool{}
	for _, addr := range c.Nodes {
		client, err := httpapi.NewClient(addr)
		switch {
		case err != nil:
			errs = append(errs, err)
		case seen[client.Addr()]:
			errs = append(errs, fmt.Errorf("nodes: %s is named twice", addr))
		default:
			seen[client.Addr()] = true
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrConfig, errors.Join(errs...))
}
