package transfer

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

func TestTheManualHasTheLimits(t *testing.T) {
	page, err := os.ReadFile("../../deploy/manual/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for limit, value := range map[string]string{
		"Slowest body":                 fmt.Sprintf("%d bytes in %v", dial.MinProgress, bodyTimeout),
		"Nodes that a file passes":     fmt.Sprint(maxHops),
		"Files in a batch":             fmt.Sprint(maxBatchParts),
		"File in a batch":              fmt.Sprintf("%d MiB", maxBatchPartBytes>>20),
		"Headers of a file in a batch": fmt.Sprintf("%d KiB and %d lines", maxPartHeader>>10, maxPartLines),
		"Batch":                        fmt.Sprintf("%d GiB", maxBatchBytes>>30),
	} {
		if row := "| " + limit + " | " + value + " |"; !strings.Contains(string(page), row) {
			t.Errorf("the manual lacks %s", row)
		}
	}
}
