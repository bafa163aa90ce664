//go:build root && linux

package systemtest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// These tests count IP bytes in both directions, including TLS handshakes and the site's control
// traffic.

func TestBytesOfABacklog(t *testing.T) {
	t.Parallel()
	lan := wan.Broadband()
	lan.RoundTrip = 2 * time.Millisecond
	for name, c := range map[string]struct {
		profile     wan.Profile
		setting     string
		files       []wan.File
		least, most float64 // per payload byte
	}{
		"readings":       {wan.LTE(), "compress: auto", wan.Readings(0, 5000), 0, 0.35},
		"logs":           {wan.LTE(), "compress: auto", wan.Logs(0, 100), 0, 0.23},
		"incompressible": {wan.Broadband(), "compress: auto", []wan.File{wan.Incompressible(1, 4<<20)}, 1, 1.1},
		"never":          {wan.Broadband(), "compress: never", wan.Logs(0, 10), 1, 1.2},
		"always":         {lan, "compress: always", wan.Logs(0, 10), 0, 0.3},
		"low rate":       {lan, "rate: 1MB/s", wan.Logs(0, 10), 0, 0.3},
	} {
		t.Run(name, func(t *testing.T) {
			waitingSlots.parallel(t)
			w := newWANWorld(t, c.profile)
			out, in := w.upstream(c.setting)
			w.start()
			counts := w.deliver(out, in, c.files...)
			ratio := float64(counts.Bytes()) / float64(wan.TotalBytes(c.files))
			t.Logf("%.3f bytes per payload byte: %+v", ratio, counts)
			if ratio < c.least || ratio > c.most {
				t.Errorf("%.3f bytes per payload byte, want %v to %v", ratio, c.least, c.most)
			}
		})
	}
}

func TestBytesOfSingleReadings(t *testing.T) {
	waitingSlots.parallel(t)
	const readings = 8
	w := newWANWorld(t, wan.Broadband())
	out, in := w.upstream()
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...) // opens the connection
	next := 1
	// The first round may contain traffic of the start.
	nodetest.Within(t, waitLimit, "a round within the budget", func() (bool, string) {
		w.link.ResetCounts()
		for _, f := range wan.Readings(next, readings) {
			w.drop(out, f)
			w.await(in, f)
			out.awaitEmpty(waitLimit)
		}
		next += readings
		counts := w.link.Counts()
		t.Logf("%d bytes per reading: %+v", counts.Bytes()/readings, counts)
		return counts.Bytes() <= 550*readings, fmt.Sprintf("%+v", counts)
	})
}

// The round trip is short, so only the collector's measurement reveals the slow link.
func TestSlowLinkWithAShortRoundTripIsCompressed(t *testing.T) {
	waitingSlots.parallel(t)
	profile := wan.LTE()
	profile.RoundTrip, profile.Loss = 2*time.Millisecond, 0
	w := newWANWorld(t, profile)
	out, in := w.upstream()
	w.start()
	w.deliver(out, in, wan.Incompressible(1, 1<<20))
	logs := wan.Logs(0, 20)
	if counts := w.deliver(out, in, logs...); counts.Bytes() > wan.TotalBytes(logs)/3 {
		t.Errorf("%d bytes for a payload of %d", counts.Bytes(), wan.TotalBytes(logs))
	}
}

func TestStatusShowsWireBytes(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.Broadband())
	out, in := w.upstream()
	w.start()
	logs := wan.Logs(0, 10)
	counts := w.deliver(out, in, logs...)
	nodetest.Within(t, waitLimit, "the delivered bytes", func() (bool, string) {
		target := targetOf(w.site, in.id)
		return target.DeliveredBytes == uint64(wan.TotalBytes(logs)), fmt.Sprintf("%+v", target)
	})
	if got := int64(targetOf(w.site, in.id).WireBytes); got < counts.Bytes()*2/3 || got > counts.Bytes()*11/10 {
		t.Errorf("wire_bytes is %d, but the link carried %d bytes with TCP and IP", got, counts.Bytes())
	}
	if got, err := w.command(w.site, "spools").CombinedOutput(); err != nil || !strings.Contains(string(got), " on the wire") {
		t.Errorf("spools: %v\n%s", err, got)
	}
}

// A compressed connection carries its token only once, but the collector checks it for each request.
func TestThreatRevokedTokenIsRejectedOnACompressedConnection(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.Broadband())
	out, in := w.upstream()
	w.centre.startReady()
	var token httpapi.Token
	if err := json.Unmarshal([]byte(w.mustChange("token", "new", "--send", "up", "--json")), &token); err != nil {
		t.Fatal(err)
	}
	w.writeFile(w.tokenFile, token.Text)
	w.site.startReady()
	w.site.awaitCollector(in.id)
	w.deliver(out, in, wan.Readings(0, 1)...)

	w.mustChange("token", "revoke", token.ID)
	w.drop(out, wan.Readings(1, 1)...)
	nodetest.Within(t, waitLimit, "the rejection", func() (bool, string) {
		target := targetOf(w.site, in.id)
		return strings.Contains(target.Reason, "revoked"), fmt.Sprintf("%+v", target)
	})
	if names := inboxNames(t, in); len(names) != 1 {
		t.Errorf("the inbox has %q, want only the first reading", names)
	}
}
