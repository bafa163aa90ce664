package intake

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestNameThatIsNotUTF8GetsItsRemedy(t *testing.T) {
	for _, name := range []string{"M\xfcller.csv", "M\xfcller/a.csv", "M\xfcller/sub/a.csv"} {
		f, dir := newFinder(t, Config{Subdirectories: true})
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, dir, name)
		find(t, f)
		why, rejected, _ := f.WaitReason(name)
		if remedy := Remedy(why, rejected); why != spool.ErrNameEncoding.Error() || !rejected || !strings.Contains(remedy, "convmv -r") {
			t.Errorf("%q: reason %q, rejected %v, remedy %q", name, why, rejected, remedy)
		}
	}
}

func TestUnreadableFileGetsTheCommandThatGrantsAccess(t *testing.T) {
	why := unreadable(os.ErrPermission)
	if got := Remedy(why.text, why.rejected); !strings.Contains(got, "bucket-relay grant") {
		t.Errorf("remedy %q does not name the command grant", got)
	}
}

func TestEntriesInRelayHaveTheirOwnRemedies(t *testing.T) {
	for why, want := range map[string]string{Orphaned: "rsync -aH", Foreign: "out of .relay"} {
		if got := Remedy(why, true); !strings.Contains(got, want) {
			t.Errorf("%s: remedy %q, want %q in it", why, got, want)
		}
	}
}

func TestFallbackIsLoggedWithItsRemedy(t *testing.T) {
	for feature, want := range map[string]string{"lease": "CAP_LEASE", "links": "supports links", "watch": "fs.inotify"} {
		var log strings.Builder
		f, _ := newFinder(t, Config{})
		f.log = slog.New(slog.NewTextHandler(&log, nil))
		f.ReportFallback(feature, "unavailable")
		if !strings.Contains(log.String(), want) {
			t.Errorf("%s: logged %q, want %q in it", feature, log.String(), want)
		}
	}
}
