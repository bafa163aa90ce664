package inbox

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestVerificationIsFreshWithOnlyTheFilesOfOtherSenders(t *testing.T) {
	t.Parallel()
	s := openSeeded(t, Config{OnConflict: ConflictReplace}, nil)
	s.deliver(siteNamed("lab", "n1"), "a", "1")
	for want, from := range map[bool]spool.Arrival{false: siteNamed("lab", "n1"), true: siteNamed("shop", "n2")} {
		got, err := s.TakeOver(spool.Takeover{IsVerification: true, Origin: from})
		if err != nil || got.IsFresh != want || !got.Replaces {
			t.Errorf("%s: got %+v, %v", from.From, got, err)
		}
	}
}
