package sending

import (
	"context"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
)

// A local each numbers the results of a resent file, so its earlier job is still needed.
func TestOnlyACopiedDirectorySkipsJobsForALocalEach(t *testing.T) {
	ask := func(context.Context, link.Endpoint) (transfer.Replacement, error) {
		return transfer.ReplacesCopiedJobs, nil
	}
	for _, isCopied := range []bool{false, true} {
		rs := &replacements{ask: ask, isCopied: isCopied, recent: map[link.Endpoint]statedReplacement{}}
		if skips, err := rs.skipsOutdated(t.Context(), link.Endpoint{}); err != nil || skips != isCopied {
			t.Errorf("with a copied directory: %t, got %t, %v", isCopied, skips, err)
		}
	}
}
