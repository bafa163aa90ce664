package view

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestProgressOfAnUnfinishedCount(t *testing.T) {
	for delivered, want := range []string{"no files counted yet", "1 of at least 1 file delivered"} {
		if got := Progress(httpapi.Account{Counting: true, Delivered: delivered}, true); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
