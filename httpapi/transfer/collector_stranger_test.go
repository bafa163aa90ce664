package transfer

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestThreatStrangerLearnsOnlyThatItsFileWasSuperseded(t *testing.T) {
	t.Parallel()
	want := spool.Receipt{Name: "a", Superseded: true, Winner: spool.UnknownSender}
	for _, r := range []spool.Receipt{{Name: "a", Superseded: true, Harmless: true}, {Name: "a", Superseded: true, Winner: "payroll"}} {
		if got := concealReceipt(r); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestThreatStrangerCannotReachAWorker(t *testing.T) {
	t.Parallel()
	c := NewCollector(CollectorConfig{
		Network:    func() string { return "" },
		Worker:     struct{ Worker }{}, // any call panics
		IsStranger: func(*http.Request) bool { return true },
		Logger:     slog.New(slog.DiscardHandler),
	})
	for _, tc := range []struct {
		method, path string
		status       int
	}{{methodAsk, "/" + string(pathFollow), http.StatusForbidden}, {http.MethodHead, "/", http.StatusOK}} {
		w := httptest.NewRecorder()
		c.ServeHTTP(w, httptest.NewRequest(tc.method, tc.path, nil))
		if w.Code != tc.status || w.Header().Get(headerWorker) != "" {
			t.Errorf("%s %s: status %d, headers %v", tc.method, tc.path, w.Code, w.Header())
		}
	}
}
