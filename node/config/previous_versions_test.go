package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestPreviousVersionsIsASizeAndNotACount(t *testing.T) {
	for size, rejected := range map[int64]bool{0: false, 3: true, 16 << 10: false} {
		var ps Problems
		Config{Uploaders: []Uploader{{PreviousVersions: size}}}.checkUploader(&ps, 0)
		if strings.Contains(fmt.Sprint(ps), "previous_versions is a size") != rejected {
			t.Errorf("%d: got %v", size, ps)
		}
	}
}
