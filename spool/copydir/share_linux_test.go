package copydir

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestFileOnSMBIsCopiedOnlyAfterItsClose(t *testing.T) {
	run(t, func(r *rig) {
		smb := disktest.NewSMB(disk.Open)
		r.openSource = smb.Open
		r.write("earlier=1")
		r.start()
		time.Sleep(2 * time.Minute)
		r.want(first, "earlier=1")

		r.start() // the copier must learn again that the share grants leases
		r.write("sized=1000")
		release := smb.Hold(r.t, r.path("sized"), disktest.Writes)
		r.scan()
		synctest.Sleep(RestlessTime + time.Minute)
		r.wantStatus("a restless file", func(s Status) bool { return s.Restless.N == 1 && len(s.Rejected) == 0 })
		r.write("sized=1234")
		release()
		time.Sleep(2 * time.Minute)
		r.want(first, "sized=1234")
	})
}

func TestFileThatIsRewrittenInTheBacklogOfAShareWaits(t *testing.T) {
	run(t, func(r *rig) {
		rest := func() {
			synctest.Sleep(3 * time.Minute)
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
