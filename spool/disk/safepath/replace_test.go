package safepath

import (
	"io"
	"io/fs"
	"strings"
	"syscall"
	"testing"
)

// stepDisk records the steps of Replace, and fails one of them.
type stepDisk struct {
	steps   []string
	failing string
}

func (d *stepDisk) step(name string) error {
	d.steps = append(d.steps, name)
	if name == d.failing {
		return syscall.EIO
	}
	return nil
}

func (d *stepDisk) Create(string, fs.FileMode) (PartialFile, error) { return d, d.step("create") }
func (d *stepDisk) Write(p []byte) (int, error)                     { return len(p), d.step("write") }
func (d *stepDisk) Sync() error                                     { return d.step("sync") }
func (d *stepDisk) Close() error                                    { return d.step("close") }
func (d *stepDisk) Rename(_, _ string) error                        { return d.step("rename") }
func (d *stepDisk) Remove(path string) error                        { return d.step("remove:" + path) }
func (d *stepDisk) SyncDir(string) error                            { return d.step("syncdir") }

func TestReplaceNamesOnlyADurableFile(t *testing.T) {
	for failing, want := range map[string]string{
		"":        "create write sync close rename syncdir",
		"create":  "create",
		"write":   "create write sync close remove:partial",
		"sync":    "create write sync close remove:partial",
		"close":   "create write sync close remove:partial",
		"rename":  "create write sync close rename remove:partial",
		"syncdir": "create write sync close rename syncdir",
	} {
		d := &stepDisk{failing: failing}
		err := Replace(d, "file", "partial", 0o600, func(w io.Writer) error {
			_, err := io.WriteString(w, "content")
			return err
		})
		if got := strings.Join(d.steps, " "); got != want || (err == nil) != (failing == "") {
			t.Errorf("%q fails: got %q and %v", failing, got, err)
		}
	}
}
