package transfer

import (
	"errors"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestCollectorWithoutTakeoverIsRecognized(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(NewCollector(CollectorConfig{Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)}))
	defer server.Close()
	client := NewClient(ClientConfig{})
	defer client.Close()
	_, err := client.TakeOver(t.Context(), link.Endpoint{Address: server.Listener.Addr().String()}, "", spool.Takeover{})
	if !errors.Is(err, ErrNoTakeover) {
		t.Errorf("got %v", err)
	}
}

func TestInvalidTakeoversAreRejected(t *testing.T) {
	t.Parallel()
	for _, body := range []string{``, `{}`, `{"files":["same"]}`, `{"files":["none","none"]}`} {
		if got, err := decodeMatches([]byte(body), []spool.Candidate{{Name: "a"}}); err == nil {
			t.Errorf("%s: got %v", body, got)
		}
	}
	tooMany := `{"outbox":"` + spool.NewSpoolID().String() + `","files":[{}` + strings.Repeat(",{}", spool.MaxCandidates) + `]}`
	for _, body := range []string{``, `{}`, tooMany} {
		if _, err := readTakeover(strings.NewReader(body)); err == nil {
			t.Errorf("%.80s was accepted", body)
		}
	}
}
