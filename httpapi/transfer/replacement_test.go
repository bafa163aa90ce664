package transfer

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestOnlyAnAuthorizedSenderLearnsTheReplacement(t *testing.T) {
	t.Parallel()
	for want, authErr := range map[Replacement]error{ReplacesJobs: nil, ReplacesNothing: httpapi.ErrNoToken} {
		c := NewCollector(CollectorConfig{
			Network:     func() string { return "" },
			Inbox:       func() Inbox { return newFakeInbox(t) },
			Authorize:   func(*http.Request, httpapi.Right, string) error { return authErr },
			Replacement: func(context.Context) Replacement { return ReplacesJobs },
			Logger:      slog.New(slog.DiscardHandler),
		})
		w, r := httptest.NewRecorder(), httptest.NewRequest(methodWho, "/", nil)
		r.Header.Set(headerReplacement, formatBool(true))
		c.ServeHTTP(w, r)
		if got := Replacement(w.Header().Get(headerReplacement)); got != want {
			t.Errorf("after the error %v, the collector states %q", authErr, got)
		}
	}
}
