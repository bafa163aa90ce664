package status

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/history"
)

func TestSmallHistoryIsNoProblemOfWork(t *testing.T) {
	discard := slog.New(slog.DiscardHandler)
	log, err := history.Open(history.Config{Dir: t.TempDir(), LimitBytes: 1e6, FreeBytes: func() int64 { return 1 << 40 }, Logger: discard})
	if err != nil {
		t.Fatal(err)
	}
	for range 1000 {
		log.Add([]history.Event{{At: time.Now(), Kind: history.Delivered, Name: strings.Repeat("x", 1000)}})
	}
	if err := log.Close(); err != nil { // waits for the events
		t.Fatal(err)
	}
	for isOfWork, want := range map[bool]int{false: 1, true: 0} {
		state := &State{cfg: config.Config{Collectors: []config.Collector{{IsOfWork: isOfWork}}}}
		if got := NewReporter(Config{State: state, History: log}).historyIssues(); len(got) != want {
			t.Errorf("work: %t; got %+v", isOfWork, got)
		}
	}
}
