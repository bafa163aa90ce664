//go:build unix

package outbox

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestArchiveOnAShareGetsSubdirectories(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	d.mkdir("x", "y")
	d.moveIn("x/y/a", "content")
	o := d.mustOpen(onShare(disk.Open, archive.path), func(c *Config) { c.Subdirectories = true })
	mustFinish(t, o, mustPick(t, o, 1)...)
	want(t, "archive", archive.names("x", "y"), []string{"a"})
}

func TestInterruptedClaimWithADoneFileOnAShare(t *testing.T) {
	d := newOutboxDir(t)
	mustClose(t, d.mustOpen())
	d.write("a", "content")
	d.write(relayName+"/"+doneName+"/"+spool.ID{Epoch: 1, Seq: firstSeq}.FileName("a"), "")
	o := d.mustOpen(onShare(disk.Open, ""), mode(intake.DoneFile))
	want(t, "claimed", itemNames(mustPick(t, o, 1)), []string{"a"})
}
