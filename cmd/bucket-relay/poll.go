package main

import (
	"cmp"
	"context"
	"time"
)

// pollUntil calls check immediately and then ten times a second until it reports done or fails. If the
// context ends first, pollUntil returns the context's error.
func pollUntil(ctx context.Context, check func() (done bool, err error)) error {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		done, err := check()
		if done {
			return nil
		}
		if ctx.Err() != nil || err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
}
