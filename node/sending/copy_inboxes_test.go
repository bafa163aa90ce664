package sending

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

func TestDrainForgetsTheEntriesThatARecheckLetsFollow(t *testing.T) {
	var d drain
	d.keepLeftOut([]httpapi.LeftOut{{Kind: string(copydir.Unaccepted.Code), Reason: "a"}, {Kind: "temporary", Reason: "b"}})
	if kept := d.keepLeftOut(nil); len(kept) != 1 || kept[0].Kind != "temporary" {
		t.Errorf("got %+v", kept)
	}
}
