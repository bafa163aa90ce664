package launch

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestStartDoesNotWaitForMembersThatDoNotRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
		defer cancel()
		const reason = "forming the network: found 1 of 3 nodes (n1)"
		query := func() (progress, error) {
			return progress{Status: httpapi.Status{Reason: reason}, lacksPeers: true}, nil
		}
		s, err := new(Started).await(ctx, Options{}, query, func() error { return nil })
		if err != nil || s.Ready || s.WaitsFor != reason {
			t.Errorf("got %+v, %v", s, err)
		}
	})
}

func TestStartDoesNotWaitWithAWrongNetworkKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
		defer cancel()
		query := func() (progress, error) {
			return progress{hasOtherKey: true}, nil
		}
		_, err := new(Started).await(ctx, Options{}, query, func() error { return nil })
		if !errors.Is(err, ErrNotReady) || !strings.Contains(err.Error(), "--force") || ctx.Err() != nil {
			t.Errorf("got %v, %v", err, ctx.Err())
		}
	})
}

func TestStartWaitsForReadinessAsLongAsAsked(t *testing.T) {
	const respondsAfter, wait, never = 20 * time.Second, 10 * time.Second, time.Hour
	for name, tc := range map[string]struct {
		options    Options
		readyAfter time.Duration
		wantReady  bool
		wantErr    error
	}{
		"online":                   {Options{}, 50 * time.Second, true, nil},
		"online and never ready":   {Options{}, never, false, ErrNotReady},
		"offline":                  {Options{Offline: true}, respondsAfter + wait/2, false, nil},
		"ready within the wait":    {Options{Offline: true, ReadyWait: wait}, respondsAfter + wait/2, true, nil},
		"not ready after the wait": {Options{Offline: true, ReadyWait: wait}, never, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
				defer cancel()
				began := time.Now()
				query := func() (progress, error) {
					if time.Since(began) < respondsAfter {
						return progress{}, httpapi.ErrNoNode
					}
					return progress{Status: httpapi.Status{Ready: time.Since(began) >= tc.readyAfter}}, nil
				}
				s, err := new(Started).await(ctx, tc.options, query, func() error { return nil })
				if !errors.Is(err, tc.wantErr) || s.Ready != tc.wantReady {
					t.Errorf("after %v: got %+v, %v", time.Since(began), s, err)
				}
			})
		})
	}
}
