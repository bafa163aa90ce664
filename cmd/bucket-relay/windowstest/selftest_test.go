//go:build wine && linux

package windowstest

import (
	"encoding/json"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/selftest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wine"
)

func TestSelftestClaimsOnlyWhatWineShows(t *testing.T) {
	t.Parallel()
	pc := wine.New(t)
	// All other checks must be skipped.
	want := map[string]selftest.Outcome{
		"writer-detection": selftest.Pass, "open-file": selftest.Pass, "names": selftest.Pass, "case-twins": selftest.Pass,
		"safe-rename": selftest.Pass, "outbox": selftest.Pass, "copy": selftest.Pass, "archive": selftest.Pass,
	}
	wantSelftest(t, pc, 0, want)

	s := invite(t, pc, options{})
	wine.MustRun(t, relay(pc, append(s.joinArgs(), "--start")...))
	want["service"] = selftest.Pass
	wantSelftest(t, pc, 0, want)

	stopService(t, pc)
	want["service"] = selftest.Fail
	wantSelftest(t, pc, 1, want)
}

func wantSelftest(t *testing.T, pc *wine.Prefix, wantCode int, want map[string]selftest.Outcome) {
	t.Helper()
	dir := pc.TempDir(t)
	code, output := wine.Run(t, relay(pc, "selftest", pc.Path(dir), "--json"))
	var report selftest.Report
	if err := json.Unmarshal([]byte(output), &report); err != nil {
		t.Fatal(err, output)
	}
	got := map[string]selftest.Outcome{}
	for _, c := range report.Checks {
		if c.Outcome != selftest.Skipped {
			got[c.Name] = c.Outcome
		}
	}
	isDescribed := report.FileSystem == "NTFS" && strings.HasPrefix(report.System.Name, "Windows 10.0, build ")
	if code != wantCode || !maps.Equal(got, want) || !isDescribed {
		t.Errorf("want the exit code %d and %v, got %d and %s", wantCode, want, code, output)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the directory has %v: %v", left, err)
	}
}
