package node

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// wantTrace traces an entry by its name and by its absolute path. An empty text expects no step.
func (r *accountRig) wantTrace(name, want string) {
	r.t.Helper()
	for _, query := range []string{name, r.sender.dir + "/out/" + name} {
		found, err := r.sender.adminClient().Trace(r.t.Context(), query, false)
		r.must(err)
		got := ""
		for _, s := range found.Steps {
			got += s.Step + " " + s.Name + " " + s.Reason + "\n"
		}
		if !strings.Contains(got, want) || (want == "" && got != "") {
			r.t.Errorf("%s: got %q, want %q; %+v", query, got, want, found.Nodes)
		}
	}
}

func TestTraceExplainsEveryPath(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"spool", "copy"} {
		simnet.Test(t, func(t *testing.T) {
			r := newAccountRig(t, key, "subdirectories: true, match: '*.csv', exclude: [ old/, '~*' ]")
			files := map[string]string{
				"d/a.csv": "delivered d/a.csv", ".env": "is hidden", "d/.git/x/a.csv": "is in d/.git, which is hidden",
				"a.txt": "`match`", "~a.csv": "`exclude`", "d/old/.a": "is in d/old, which matches `exclude`",
				"cache/a.csv": "`ignore`", "Thumbs.db": "belongs to", "b.csv.part": "temporary name", "d.tmp/a.csv": "temporary name",
			}
			for name := range files {
				nodetest.MustWrite(t, r.path(name), "x")
			}
			r.path("empty/absent")
			nodetest.MustWrite(t, filepath.Join(r.sender.dir, ".outside"), "x")
			r.must(os.Symlink(r.sender.dir, r.path("link.csv")))
			r.must(syscall.Mkfifo(r.path("pipe.csv"), 0o600))
			time.Sleep(time.Minute)
			for name, want := range files {
				r.wantTrace(name, want)
			}
			for name, want := range map[string]string{
				"empty/": "empty directory", "d/old": "`exclude`", "pipe.csv": "FIFO", "link.csv": "symbolic link",
				"link.csv/.outside": "link.csv is a symbolic link", "link.csv/absent": "link.csv is a symbolic link",
				"../.outside": "", ".absent": "", "d/old/absent": "", "a.txt/x": "", ".relay": "",
			} {
				r.wantTrace(name, want)
			}
			r.inboxes[0].stop()
			r.write("queued.csv", 1)
			time.Sleep(time.Minute)
			r.wantTrace("queued.csv", "waiting queued.csv")
		})
	}
}

func TestMatchNeedsNoPatternForDoneFiles(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"spool", "copy"} {
		simnet.Test(t, func(t *testing.T) {
			r := newAccountRig(t, key, "ready: done-file, match: '*.csv'")
			r.write("a.csv", 1)
			for _, name := range []string{"a.csv.done", "b.txt", "b.txt.done"} {
				nodetest.MustWrite(t, r.path(name), "")
			}
			r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
			r.wantTrace("b.txt.done", "`match`")
			if r.isCopied {
				r.wantTrace("a.csv.done", "is a .done file")
			}
		})
	}
}
