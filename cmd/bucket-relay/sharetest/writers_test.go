//go:build shares && linux

package sharetest

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

func TestOldTimeDoesNotShortenTheWait(t *testing.T) {
	t.Parallel()
	movedAndCopied(t, []kind{smb}, func(t *testing.T, v *volume, n *node) {
		// The earlier file shows the server's clock, by which the next file would seem to have rested for years.
		put(t, v.stored, files{"earlier": "0"})
		awaitFile(t, n.inbox+"/earlier")
		old := time.Date(1980, time.June, 1, 0, 0, 0, 0, time.UTC)
		began := time.Now()
		put(t, v.stored, files{"scan.pdf": "1"})
		must(t, os.Chtimes(v.stored+"/scan.pdf", old, old))
		awaitFile(t, n.inbox+"/scan.pdf")
		if waited := time.Since(began); waited < longWait {
			t.Errorf("the file arrived after %v, want at least %v", waited, longWait)
		}
	})
}

func TestLeaseShowsWriterThatPauses(t *testing.T) {
	t.Parallel()
	movedAndCopied(t, []kind{smb}, func(t *testing.T, v *volume, n *node) {
		want := files{}
		if n.copies { // only a closed file shows that the mount grants leases, and an outbox has one in .relay
			want["earlier"] = "1"
			put(t, v.stored, want)
			n.awaitDelivered(want)
		}
		f, err := os.Create(mountShare(t, smb, v.stored).dir + "/video.bin")
		must(t, err)
		must(t, f.Truncate(4))
		write(t, f, "ab")
		n.awaitInUse()
		write(t, f, "cd")
		must(t, f.Close())
		want["video.bin"] = "abcd"
		n.awaitDelivered(want)
	})
}

func TestFileWhoseSizeIsSetFirstArrivesWhole(t *testing.T) {
	t.Parallel()
	movedAndCopied(t, []kind{smb, smbNoLease, nfs3, nfs4}, func(t *testing.T, v *volume, n *node) {
		must(t, os.Chmod(v.stored, 0o777)) // the writer is root, which NFS maps to nobody
		other := mountShare(t, v.kind, v.stored)
		for _, name := range []string{"/first.bin", "/second.bin", "/third.bin"} {
			want, longestPause, err := fillSlowly(other.dir + name)
			if longestPause >= longWait {
				t.Logf("the machine stopped the writer for %v, so the node was allowed to take %s", longestPause, name)
				continue
			}
			must(t, err)
			if got := awaitFile(t, n.inbox+name); got != want {
				t.Errorf("the node delivered %q, want %q", got, want)
			}
			return
		}
		t.Error("the machine is too slow to write a file steadily")
	})
}

// fillSlowly sets the size of a new file, and then writes a byte each second. It outlasts a scan, the file's rest and
// one comparison of its content.
func fillSlowly(file string) (content string, longestPause time.Duration, err error) {
	const size = 32
	lastWrite := time.Now()
	f, err := os.Create(file)
	if err != nil {
		return "", 0, err
	}
	err = f.Truncate(size)
	nextWrite := time.Tick(time.Second)
	for err == nil && len(content) < size {
		<-nextWrite
		began := time.Now()
		_, err = f.WriteString("x")
		err = errors.Join(err, f.Sync())
		content += "x"
		longestPause = max(longestPause, time.Since(lastWrite))
		lastWrite = began
	}
	return content, longestPause, errors.Join(err, f.Close())
}

func TestFileThatAPCHoldsRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	movedAndCopied(t, []kind{smb}, func(t *testing.T, v *volume, n *node) {
		pc := exec.Command("python3", "pc.py", filepath.Base(v.stored)+`\scan.pdf`)
		content, err := pc.StdinPipe()
		must(t, err)
		start(t, pc)
		n.awaitInUse()
		if alarms := n.alarms(); len(alarms) > 0 {
			t.Errorf("the node reports %s", asJSON(alarms))
		}
		_, err = io.WriteString(content, "pages")
		must(t, errors.Join(err, content.Close()))
		n.awaitDelivered(files{"scan.pdf": "pages"})
	})
}

func write(t *testing.T, f *os.File, text string) {
	t.Helper()
	_, err := f.WriteString(text)
	must(t, errors.Join(err, f.Sync()))
}
