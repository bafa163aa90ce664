package access

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

func FuzzAuthorization(f *testing.F) {
	ring := keyring.NewRing(keyring.NewKey(time.Now()))
	c := &Control{guard: keyring.NewGuard(keyring.NewMember(ring, keyring.Hosts{}), keyring.Rules{}, nil, slog.New(slog.DiscardHandler))}
	for _, header := range []string{"", "Basic", "Basic Og==", "Basic OmE=", "basic bWU6YS5iLmM=", "Basic \x00", "Bearer", "Bearer  a.b.c ", "bearer e30.e30.", "Digest a", " Bearer a"} {
		f.Add(header)
	}
	f.Fuzz(func(t *testing.T, header string) {
		for _, encrypted := range []*tls.ConnectionState{nil, {}} {
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.TLS, r.Header = encrypted, http.Header{"Authorization": {header}}
			if err := c.Authorize(r, httpapi.RightFollow, ""); !errors.Is(err, httpapi.ErrNoToken) {
				t.Errorf("request accepted, encrypted %v: %v", encrypted != nil, err)
			}
		}
	})
}

// The body is the first request of a client node and holds its public key.
func FuzzCertificateRequest(f *testing.F) {
	ring := keyring.NewRing(keyring.NewKey(time.Now()))
	token := keyring.Token{ID: "0011223344556677", Scopes: []string{"collect:c"}, Expires: time.Now().Add(time.Hour)}
	guard := keyring.NewGuard(keyring.NewMember(ring, keyring.Hosts{}), keyring.Rules{}, nil, slog.New(slog.DiscardHandler))
	h := admin.New(admin.Config{}, Tokens{guard: guard, network: emptyNetwork{}}.Handlers())
	valid, err := json.Marshal(map[string][]byte{"key": keyring.NewClientKey().Public()})
	if err != nil {
		f.Fatal(err)
	}
	for _, body := range []string{string(valid), "", "null", "{}", `{"key":null}`, `{"key":"AA=="}`, `{"key":"BA=="}`, string(valid[:len(valid)-1]), string(valid) + "{}", `{"key":[4]}`} {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body string) {
		r := httptest.NewRequestWithContext(context.WithValue(t.Context(), peerKey{}, &peer{token: token}), http.MethodPost, "/v1/certificate", strings.NewReader(body))
		r.Host = "localhost"
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		var got keyring.Credentials
		switch {
		case w.Code/100 == 4:
		case w.Code != http.StatusOK || json.Unmarshal(w.Body.Bytes(), &got) != nil || len(got.Certificate) == 0:
			t.Errorf("got %d %s", w.Code, w.Body)
		}
	})
}
