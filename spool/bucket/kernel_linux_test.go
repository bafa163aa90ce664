package bucket

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestBucketWorksWithoutRenameFlags(t *testing.T) {
	disktest.RerunWithoutRenameFlags(t, "TestTakenNameIsNeverReplaced")
}
