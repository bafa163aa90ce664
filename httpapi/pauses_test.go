package httpapi

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestPauseAndResume(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	server := httptest.NewServer(newTestAdmin(f))
	defer server.Close()
	client, err := NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	p, err := client.Pause(t.Context(), PauseChange{Kind: PauseOutbox, Name: "/srv/out", For: "2h", By: "ops", Why: "new disk"})
	if err != nil || p.Until.Sub(p.Since).Round(time.Minute) != 2*time.Hour || !strings.HasPrefix(p.String(), "paused by ops until 2") || !strings.HasSuffix(p.String(), "UTC: new disk") {
		t.Errorf("%s, %+v, %v", p, p, err)
	}
	for _, wrong := range []PauseChange{{Kind: "disk", Name: "a"}, {Kind: PauseQueue}, {Kind: PauseQueue, Name: "a", For: "-1h"}, {Kind: PauseQueue, Name: "a", For: "2"}, {Kind: PauseQueue, Name: "a", Why: strings.Repeat("a", 501)}} {
		if _, err := client.Pause(t.Context(), wrong); !errors.Is(err, ErrInvalid) {
			t.Errorf("%+v: %v", wrong, err)
		}
	}
	if first, second := client.Resume(t.Context(), PauseOutbox, "/srv/out"), client.Resume(t.Context(), PauseOutbox, "/srv/out"); first != nil || !errors.Is(second, ErrNotFound) {
		t.Errorf("resumed: %v, then %v", first, second)
	}
}
