package httpapi_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/tables"
	"github.com/bucket-relay/bucket-relay/httpapi/listen"
)

func TestTheManualHasTheLimits(t *testing.T) {
	page, err := os.ReadFile("../deploy/manual/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	l := listen.DefaultLimits()
	for limit, value := range map[string]string{
		"Connections from one address":    fmt.Sprint(l.ConnsPerPeer),
		"Connections to one listener":     fmt.Sprint(l.Conns),
		"Headers of a request":            fmt.Sprintf("%d KiB", l.MaxHeaderBytes>>10),
		"Time for the headers":            l.ReadHeaderTimeout.String(),
		"Time without a request":          l.IdleTimeout.String(),
		"Long-polling requests":           fmt.Sprint(tables.MaxPolls),
		"Body of an admin request":        fmt.Sprintf("%d MiB", admin.MaxBodyBytes>>20),
		"Response of a site's admin API":  fmt.Sprintf("%d MiB", httpapi.MaxResponseBytes>>20),
		"Snapshot":                        fmt.Sprintf("%d MiB", httpapi.MaxSnapshotBytes>>20),
		"Dead letters in one response":    fmt.Sprint(httpapi.MaxDeadPage),
		"Pattern of `clusters set --key`": fmt.Sprintf("%d bytes", httpapi.MaxKeyPatternBytes),
	} {
		if row := "| " + limit + " | " + value + " |"; !strings.Contains(string(page), row) {
			t.Errorf("the manual lacks %s", row)
		}
	}
}
