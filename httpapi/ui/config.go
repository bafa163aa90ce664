package ui

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	// MaxWatchers limits the number of concurrent viewers. Further requests get 503.
	MaxWatchers = 64
	// MaxNodes limits the size of the picture. Further members are not drawn.
	MaxNodes = 64

	// interval is the pause between two polls of a node. It is also the minimum time between two
	// pictures, unless a node's state changes.
	interval = 250 * time.Millisecond
	// pollTimeout limits one poll. A node is marked as down after one retry with half this timeout,
	// so a hung node turns grey in less than two seconds.
	pollTimeout = 800 * time.Millisecond
)

// Config selects the relay to watch.
type Config struct {
	// Nodes lists at least one admin API address, as host:port or http://host:port. The other
	// members of the network are discovered through these nodes.
	Nodes []string
	// Logger receives changes of node state. nil discards them.
	Logger *slog.Logger

	timeout time.Duration // for tests; 0 means pollTimeout
}

// withDefaults fills in unset fields.
func (c Config) withDefaults() Config {
	if c.timeout == 0 {
		c.timeout = pollTimeout
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// Validate reports all problems in one error that wraps ErrConfig.
func (c Config) Validate() error {
	var errs []error
	if len(c.Nodes) == 0 {
		errs = append(errs, errors.New("nodes: at least one address is required"))
	}
	if len(c.Nodes) > MaxNodes {
		errs = append(errs, fmt.Errorf("nodes: got %d addresses, want at most %d", len(c.Nodes), MaxNodes))
	}
	seen := map[string]bool{}
	for _, addr := range c.Nodes {
		client, err := httpapi.NewClient(addr)
		switch {
		case err != nil:
			errs = append(errs, err)
		case seen[client.Addr()]:
			errs = append(errs, fmt.Errorf("nodes: %s is listed twice", addr))
		default:
			seen[client.Addr()] = true
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrConfig, errors.Join(errs...))
}
