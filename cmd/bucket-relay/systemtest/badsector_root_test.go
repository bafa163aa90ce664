//go:build root && linux

package systemtest

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// damage changes each place in the image that has a file's content. The page cache keeps the right bytes.
func (d *disk) damage(path string) {
	d.t.Helper()
	d.run("sync", path)
	content, readErr := os.ReadFile(path)
	f, err := os.OpenFile(d.image, os.O_RDWR, 0)
	if err := errors.Join(readErr, err); err != nil {
		d.t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil {
		d.t.Fatal(err)
	}
	image, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		d.t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(image) }()
	for at := bytes.Index(image, content); at >= 0; at = bytes.Index(image, content) {
		image[at]++
	}
}

func TestRepairFindsABadSectorBehindThePageCache(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	busySlots.parallel(t)
	r := newPowerCutRun(t, "up", "down", "tree: true")
	up, down := r.disk("up"), r.disk("down")
	copied := r.mkdir("up/copied")
	r.out.options = append(r.out.options, fmt.Sprintf("copy: %q", copied))
	r.in.options = append(r.in.options, "tree: true")
	r.begin()
	original, delivered := filepath.Join(copied, "scan"), filepath.Join(r.in.dir, "scan")
	good := rand.Text()
	nodetest.MustWrite(t, original, good)
	r.up.command("wait")

	down.damage(delivered)
	if out := string(r.up.command("wait", "--repair")); !strings.Contains(out, "differs: scan") {
		t.Errorf("the damaged copy was not repaired: %s", out)
	}

	up.damage(original)
	if code, out, errText := r.up.runCommand("wait", "--repair"); code != 1 || !strings.Contains(out, "damaged: scan") {
		t.Errorf("the damaged original was not reported: %s%s", out, errText)
	}
	if got, err := os.ReadFile(delivered); string(got) != good {
		t.Errorf("the inbox has %q: %v", got, err)
	}
}
