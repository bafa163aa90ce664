package each

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestEachWorksWithoutRenameFlags(t *testing.T) {
	disktest.RerunWithoutRenameFlags(t, "TestOutputIsPublishedUnderTheInputName", "TestOutputOfTheSameNameWaits", "TestRetryPutsFilesBackUnderTheirNames")
}
