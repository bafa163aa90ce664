package copydir

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestFileThatIsRewrittenInTheBacklogOfAShareWaits(t *testing.T) {
	run(t, func(r *rig) {
		rest := func() {
			time.Sleep(3 * time.Minute)
			synctest.Wait()
		}
		smb := disktest.NewSMB(disk.Open)
		r.openSource = smb.Open
		r.write("a=1")
		r.startWithBuffer(1)
		r.write("b=old old")
		r.scan()
		rest()
		release := smb.Hold(r.t, r.path("b"), disktest.Writes)
		r.write("b=new old")
		r.want(first, "a=1")
		r.write("b=new new")
		release()
		rest()
		r.want(first, "b=new new")
	})
}
