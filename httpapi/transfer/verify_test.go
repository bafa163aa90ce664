package transfer

import (
	"bytes"
	"errors"
	"log/slog"
	"math"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestCollectorWithoutVerificationIsRecognized(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(NewCollector(CollectorConfig{Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)}))
	defer server.Close()
	client := NewClient(ClientConfig{})
	defer client.Close()
	_, err := client.TakeOver(t.Context(), link.Endpoint{Address: server.Listener.Addr().String()}, "", spool.Takeover{IsVerification: true})
	if !errors.Is(err, spool.ErrUnverifiable) {
		t.Errorf("got %v", err)
	}
}

func TestInvalidVerificationResultsAreRejected(t *testing.T) {
	t.Parallel()
	for _, body := range []string{``, `{"fresh":true}`, `{"files":["same"]}`, `{"files":["other"]}`, `{"obstacle":"numbered"}`, `{"obstacle":"new"}`} {
		got, err := decodeVerified([]byte(body), []spool.Candidate{{Name: "a"}})
		if err == nil || errors.Is(err, spool.ErrUnverifiable) != strings.Contains(body, "obstacle") {
			t.Errorf("%s: got %v, %v", body, got, err)
		}
	}
}

func TestVerificationIsDecoded(t *testing.T) {
	t.Parallel()
	q := spool.Takeover{Outbox: spool.NewSpoolID(), IsVerification: true, HashesAhead: true, Files: []spool.Candidate{
		{Name: strings.Repeat("x", spool.MaxPathBytes), Size: math.MaxInt64},
		{Name: "dir/ä", Mode: spool.ModePlain},
		{Name: "dir/ö", Size: 7, SHA256: spool.Digest{1}, Mode: spool.ModeExecutable},
	}}
	body := encodeVerification(q)
	if got, err := readVerification(bytes.NewReader(body)); err != nil || !reflect.DeepEqual(got, q) {
		t.Errorf("got %v, %v", got, err)
	}
	for n := range body {
		got, err := readVerification(bytes.NewReader(body[:n]))
		if err == nil && !slices.Equal(got.Files, q.Files[:len(got.Files)]) {
			t.Errorf("%d bytes: got %v", n, got)
		}
	}
	for name, files := range map[string][]spool.Candidate{
		"too many files":  make([]spool.Candidate, spool.MaxCandidates+1),
		"a long name":     {{Name: strings.Repeat("x", spool.MaxPathBytes+1)}},
		"a negative size": {{Size: -1}},
		"an unknown flag": {{Mode: 8}},
	} {
		if _, err := readVerification(bytes.NewReader(encodeVerification(spool.Takeover{Files: files}))); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}
