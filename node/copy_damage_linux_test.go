package node

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// isOnDisk reports whether the originals can be damaged. The temporary directory may be on tmpfs.
func (r *accountRig) isOnDisk() bool {
	on, err := disk.FileSystemOf(r.path("."))
	r.must(err)
	return !on.IsInMemory()
}

// damageOriginal changes a delivered file as a bad sector would. No program can keep a file's ctime, so the record gets the
// new stamp instead.
func (r *accountRig) damageOriginal(name string) {
	path := filepath.Join(r.sender.cfg.Uploaders[0].Spool, copydir.LogPath)
	r.sender.stop()
	nodetest.MustWrite(r.t, r.path(name), "?"+r.files[name][1:])

	key := sha256.Sum256([]byte(name))
	stamp := regexp.MustCompile(fmt.Sprintf(`("key":"%x"[^}]*"stamp":)(\d+)`, key[:16]))
	var present strings.Builder
	existing := copydir.Existing{Dir: r.path("."), Selection: intake.Selection{Subdirectories: true}}
	r.must(copydir.SkipExisting(r.t.Context(), existing, &present))
	replacement := "${1}" + stamp.FindStringSubmatch(present.String())[2]

	f, err := os.Open(path)
	r.must(err)
	var edited []byte
	_, _, err = connector.ReadLines(f, func(text string) error {
		edited = connector.AppendLine(edited, stamp.ReplaceAllString(text, replacement))
		return nil
	})
	r.must(errors.Join(err, f.Close(), os.WriteFile(path, edited, 0o600)))
	r.sender.start()
	r.awaitOK(append(r.inboxes, r.sender)...)
}

func TestDamagedOriginalFailsAndNamesTheGoodCopy(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTreeRig(t, "scan", "lost")
		if !r.isOnDisk() {
			t.Skip("TMPDIR is not on a disk")
		}
		b, c := r.inboxes[0], r.inboxes[1]
		r.damageOriginal("scan")
		r.must(os.Remove(b.inboxPath("scan")))
		for range 2 {
			r.must(os.Remove(b.inboxPath("lost")))
			r.sender.wantVerified(askRepair, "b 1/2 resent 1 [{damaged scan}]", "c 1/2 resent 0 [{damaged scan}]")
		}
		c.awaitCopy("scan", r.files["scan"])
		s := r.outbox()
		hasRemedy := strings.Contains(s.Remedy, "from the inbox files on c") && strings.Contains(s.Remedy, "`touch`")
		if s.Status != httpapi.StatusStuck || s.Account.Failed != 1 || !hasRemedy {
			t.Errorf("got %+v", s)
		}

		r.sender.awaitResponse("/v1/trace?name=scan", "which got the good copy")
		r.sender.awaitResponse("/metrics", `relay_outbox_rejected_files\{.*\} 1`)

		r.write("scan", 10)
		r.sender.wantVerified(askRepair, "b 2/2 resent 1 []", "c 2/2 resent 0 []")
		r.awaitOK(r.sender)
	})
}
