package httpapi

import (
	"context"
	"testing"
	"time"
)

type resenderFunc func(Resend)

func (f resenderFunc) Resend(_ context.Context, r Resend, _ func(Resent)) (Resent, error) {
	f(r)
	return Resent{}, nil
}

// A bound at the start of the request would miss a shared file that enters the archive during the listing.
func TestResendWithoutUntilHasNoBound(t *testing.T) {
	t.Parallel()
	since := time.Unix(1e9, 0).UTC()
	for _, until := range []time.Time{{}, since.Add(time.Hour)} {
		got := make(chan Resend, 1)
		c := newTestClient(t, NewAdmin(AdminConfig{Node: newQueueNode(), Resender: resenderFunc(func(r Resend) { got <- r })}))
		done, err := c.Resend(t.Context(), Resend{Since: since, Until: until, DryRun: true}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if r := <-got; !r.Until.Equal(until) || done.Until.IsZero() {
			t.Errorf("until %v: the selection ends at %v, and the response says %v", until, r.Until, done.Until)
		}
	}
}
