package inbox

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

const (
	consumerEntry = "\x02\x00\x07\x00\x4a\xee\x00\x00" // u:61002:rwx
	// consumerACL is u::rwx,u:61002:rwx,g::rwx,m::rwx,o::- in the kernel's encoding.
	consumerACL = "\x02\x00\x00\x00" + "\x01\x00\x07\x00\xff\xff\xff\xff" + consumerEntry +
		"\x04\x00\x07\x00\xff\xff\xff\xff" + "\x10\x00\x07\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"
)

func admitsConsumer(path string) bool {
	buf := make([]byte, 256)
	n, err := unix.Getxattr(path, "system.posix_acl_access", buf)
	return err == nil && strings.Contains(string(buf[:n]), consumerEntry)
}

func TestFilesInheritALaterGroupAndACL(t *testing.T) {
	group := os.Getegid()
	if tier.IsRoot(t) {
		group = 4321
	}
	configure := func(c *Config) { c.Subdirectories, c.FileMode = true, 0o644 }
	for name, apply := range map[string]func(*testing.T, *Inbox) *Inbox{
		"running":   mustFollow,
		"restarted": func(t *testing.T, in *Inbox) *Inbox { mustClose(t, in); return mustInbox(t, in.cfg.Dir, configure) },
	} {
		t.Run(name, func(t *testing.T) {
			dir, in := mustInboxWithDelivery(t, configure)
			wantErr(t, "share the inbox", errors.Join(os.Chown(dir, -1, group), os.Chmod(dir, fs.ModeSetgid|0o770),
				unix.Setxattr(dir, "system.posix_acl_default", []byte(consumerACL), 0)), nil)
			in = apply(t, in)
			want(t, "reopened again", mustFollow(t, in) != in, false)
			mustPut(t, in, testID(2), "b", "text")
			mustPut(t, in, testID(3), "x/y/c", "text")
			const dirMode = fs.ModeDir | fs.ModeSetgid | 0o770
			for path, mode := range map[string]fs.FileMode{"b": 0o644, "x": dirMode, "x/y": dirMode, "x/y/c": 0o644} {
				st, err := in.dirs.root.Stat(path)
				wantErr(t, path, err, nil)
				want(t, "mode of "+path, st.Mode, mode)
				want(t, "group of "+path, st.GID, group)
				want(t, "ACL of "+path, admitsConsumer(filepath.Join(dir, path)), true)
			}
			if _, err := put(in, arrival(testID(1), "a", "text"), "text"); !errors.As(err, new(*spool.DeliveredError)) {
				t.Errorf("repeated upload: got %v, want DeliveredError", err)
			}

			wantErr(t, "revoke", unix.Removexattr(dir, "system.posix_acl_default"), nil)
			mustPut(t, apply(t, in), testID(4), "d", "text")
			want(t, "ACL after its removal", admitsConsumer(filepath.Join(dir, "d")), false)
		})
	}
}

// The process is killed at each step of a start that replaces stage/.
func TestPreparedFileSurvivesTheReplacementOfStage(t *testing.T) {
	for step, killed := 1, true; killed; step++ {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		mustLeavePrepared(t, dir, fd, testID(1), "a", "text")
		wantErr(t, "chmod", os.Chmod(dir, fs.ModeSetgid|0o770), nil)
		fd.Reset()
		fd.FailAt(step, disktest.ErrPowerCut)
		in, err := openTestInbox(dir, func(c *Config) { c.seams.openDir = fd.Open })
		if killed = len(fd.Ops()) >= step; err == nil {
			_ = in.Close() // may be the step that fails
		}
		in = mustInbox(t, dir)
		want(t, "files", files(t, dir), "a=text")
		st, err := in.dirs.stage.Self()
		want(t, "stage/ has the setgid bit", err == nil && st.Mode&fs.ModeSetgid != 0, true)
		_, err = in.dirs.relay.Stat(nextStage)
		wantErr(t, "the former stage/", err, fs.ErrNotExist)
	}
}

func TestInboxWarnsAndWorksIfStageCannotBeReplaced(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	mustLeavePrepared(t, dir, fd, testID(1), "a", "text")
	wantErr(t, "chmod", os.Chmod(dir, fs.ModeSetgid|0o770), nil)
	fd.FailWhen(faultOnce("link", "", func() error { return syscall.ENOSPC }))
	in := mustFaultInbox(t, dir, fd)
	want(t, "files", files(t, dir), "a=text")
	want(t, "warned", strings.Contains(strings.Join(in.Warnings(), ""), "no space left"), true)
	want(t, "reopened", mustFollow(t, in) != in, false)
}
