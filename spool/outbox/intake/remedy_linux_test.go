package intake

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestNameThatIsNotUTF8GetsItsRemedy(t *testing.T) {
	for _, name := range []string{"M\xfcller.csv", "M\xfcller/a.csv", "M\xfcller/sub/a.csv"} {
		f, dir := newFinder(t, Config{Selection: Selection{Subdirectories: true}})
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, dir, name)
		find(t, f)
		why, _ := f.WaitReason(name)
		if why.Text != spool.ErrNameEncoding.Error() || !why.Rejected || why.Code != CodeNameEncoding {
			t.Errorf("%q: reason %+v", name, why)
		}
	}
}

func TestRemedyFitsTheReason(t *testing.T) {
	for why, want := range map[Reason]string{
		Unreadable(os.ErrPermission): "read access to the files", Unclaimable(syscall.EMFILE): "ulimit", checkType(os.ModeDir): "`subdirectories`",
		Orphaned: "rsync -aH", Foreign: "out of .relay", NoRule: "add a rule",
	} {
		if !strings.Contains(why.Remedy, want) {
			t.Errorf("%s: remedy %q, want %q in it", why.Text, why.Remedy, want)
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
