package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

// mkfsOptions holds the options for mkfs.<kind>. They initialize all blocks and tables up front, so
// that no lazy initialization runs during a measurement.
var mkfsOptions = map[string][]string{
	// One inode per 8 KiB lets a backlog of a million files fit into 8 GiB.
	"ext4": {"-q", "-F", "-m", "0", "-O", "has_journal", "-i", "8192", "-E", "lazy_itable_init=0,lazy_journal_init=0,nodiscard"},
	"xfs":  {"-q", "-K"},
}

// minImageBytes is the smallest image that has free space in addition to its journal.
const minImageBytes = 64 << 20

// ParseImageSize parses a size such as 512MiB or 8GiB. It returns 0 for an empty string.
func ParseImageSize(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := humanize.ParseBytes(text)
	if err != nil || n == 0 || n > math.MaxInt64 {
		return 0, errors.New("want a size such as 512MiB or 8GiB")
	}
	if n < minImageBytes {
		return 0, fmt.Errorf("too small: want at least %d MiB", minImageBytes>>20)
	}
	return int64(n), nil
}

// mountImage creates a file system of the given kind and size in file, and mounts it on dir.
func mountImage(ctx context.Context, kind, file, dir string, size int64) error {
	if os.Geteuid() != 0 {
		return errors.New("mounting requires root: use sudo, or omit --ext4 and --xfs")
	}
	if err := os.Mkdir(dir, 0o750); err != nil {
		return err
	}
	if _, err := runTool(ctx, "fallocate", "--length", strconv.FormatInt(size, 10), file); err != nil {
		return err
	}
	if _, err := runTool(ctx, "mkfs."+kind, append(mkfsOptions[kind], file)...); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // an interruption would leak the loop device
	// Use direct I/O. A large file takes four times as long if the page cache holds it twice.
	loop, err := runTool(ctx, "losetup", "--find", "--show", "--direct-io=on", file)
	if err != nil {
		return err
	}
	_, mountErr := runTool(ctx, "mount", loop, dir)
	_, detachErr := runTool(ctx, "losetup", "--detach", loop) // deferred until the unmount if the device is mounted
	if mountErr == nil && detachErr != nil {
		return errors.Join(detachErr, unmount(dir))
	}
	return errors.Join(mountErr, detachErr)
}

// unmount unmounts an image lazily, because another program, such as a disk scanner, may have a file
// open in it.
func unmount(dir string) error {
	_, err := runTool(context.Background(), "umount", "--lazy", dir)
	return err
}

func runTool(ctx context.Context, name string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		text, _, _ = strings.Cut(text, "\n") // mkfs.xfs appends its usage text
		return "", fmt.Errorf("%s: %w: %s", name, err, text)
	}
	return text, nil
}
