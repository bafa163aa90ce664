//go:build wine && linux

package windowstest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wine"
)

func TestReleasedHubServesAWindowsSite(t *testing.T) {
	t.Parallel()
	program := os.Getenv("BUCKET_RELAY_RELEASED")
	if program == "" {
		t.Skip("needs the previous release: BUCKET_RELAY_RELEASED=$(.ci/released)")
	}
	s := startSite(t, options{inbox: "replace", hubProgram: program})
	s.exchange("prices.csv")

	till := s.pc.Hold(t, filepath.Join(s.in, "prices.csv"), wine.Read, wine.Read)
	put(t, s.hub.out, "prices.csv", "second")
	await(t, "a retry", func() (bool, string) {
		outbox := s.hub.outbox()
		return outbox.Outbox.Failures["in-use"] > 1, asJSON(outbox)
	})
	put(t, s.hub.out, "log 12:30.csv", "impossible")
	s.exchange("other.csv")
	till.Close()
	awaitDrained(t, s.hub.out)
	wantFiles(t, s.in, files{"prices.csv": "second", "other.csv": "down"})
	s.hub.wantRejected("log 12:30.csv")
}
