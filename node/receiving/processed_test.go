package receiving

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// An error makes a sender repeat its query. A collector that denied the setting would make the sender
// forget its receipts instead.
func TestInboxThatCannotAnswerKeepsItsSetting(t *testing.T) {
	for _, stalled := range []bool{false, true} {
		for _, setting := range []config.Acknowledge{config.AcknowledgePublished, config.AcknowledgeProcessed} {
			r := &role{cfg: config.Collector{Acknowledge: setting}}
			r.inbox.Store(inbox.Unavailable(diskguard.ErrOpening))
			r.stalled.Store(stalled)
			box := r.endpoint()
			_, statesErr := box.States([]string{"a"})
			_, knowsErr := box.Knows("a")
			if box.AcknowledgesProcessed() != (setting == config.AcknowledgeProcessed) ||
				!errors.Is(statesErr, spool.ErrUnavailable) || !errors.Is(knowsErr, spool.ErrUnavailable) {
				t.Errorf("%s, stalled %t: acknowledges %t, States: %v, Knows: %v", setting, stalled, box.AcknowledgesProcessed(), statesErr, knowsErr)
			}
		}
	}
}

func TestEachThatCannotTrackFilesIsReportedOnlyWithTheSetting(t *testing.T) {
	in := mustOpen(t, "a")
	r := in.all()[0]
	r.each.status.Store(&EachStatus{Counts: each.Counts{WithoutNotes: true, Outputs: 2, Chain: each.ChainStatus{Unprotected: "no hard links"}}})
	if s := in.Statuses()[0]; len(s.Issues)+len(s.Warnings) > 0 {
		t.Errorf("without the setting: %+v, %q", s.Issues, s.Warnings)
	}
	r.cfg.Acknowledge = config.AcknowledgeProcessed
	s := in.Statuses()[0]
	if len(s.Issues) != 2 || !strings.Contains(s.Issues[0].Remedy, "upgrade") || s.Issues[1].Files != 2 ||
		len(s.Warnings) != 1 || !strings.Contains(s.Warnings[0], "no hard links") {
		t.Errorf("with the setting: %+v, %q", s.Issues, s.Warnings)
	}
}

func TestQueryStopsWaitingForAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		known, err := unlessStalled(new(disk.Monitor), func() (bool, error) { <-hung; return true, nil })
		if known || !errors.Is(err, spool.ErrUnavailable) {
			t.Errorf("got %t, %v", known, err)
		}
	})
}
