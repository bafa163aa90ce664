package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// The admin API and the collectors both reject a request with WriteProblem.
func TestAnotherHostIsNeverChallengedInPlaintext(t *testing.T) {
	t.Parallel()
	for _, proto := range []string{"", "https"} {
		r, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder() // not from loopback
		r.Header.Set("X-Forwarded-Proto", proto)
		if WriteProblem(w, r, ErrNoToken); w.Code != http.StatusUnauthorized || w.Header().Get("WWW-Authenticate") != "" {
			t.Errorf("X-Forwarded-Proto %q: %d %v", proto, w.Code, w.Header())
		}
	}
}
