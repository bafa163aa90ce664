//go:build unix

package unit

import (
	"os"
	"testing"
)

func TestSandboxOfThePackagedUnit(t *testing.T) {
	packaged, err := os.ReadFile("../../../deploy/bucket-relay.service")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ dropIn, path, want string }{
		{"", "/srv/A", ""},
		{"", "/var/lib/bucket-relay", ""},
		{"", "/srv2", "read-only"},
		{"", "/tmp/A", "hidden"},
		{"ReadWritePaths=", "/srv/A", "read-only"},
		{`ReadWritePaths=/x "-/data/50%% \"a\""`, `/data/50% "a"/b`, ""},
		{"BindPaths=/home/alice/A", "/home/alice/A", "hidden"},
		{"ProtectHome=tmpfs\nReadWritePaths=/home/alice/A", "/home/alice/A", "hidden"},
		{"ProtectHome=tmpfs\nBindPaths=-/home/alice/A/", "/home/alice/A/b", "/home/alice/A"},
		{"ProtectHome=read-only", "/home/alice/A", "read-only"},
	} {
		var u Unit
		u.Apply("unit", string(packaged))
		u.Apply("drop-in", c.dropIn)
		got := u.MountOf(c.path)
		if u.Hides(c.path) {
			got = "hidden"
		} else if u.IsReadOnly(c.path) {
			got = "read-only"
		}
		if got != c.want {
			t.Errorf("%s with %q: got %q, want %q", c.path, c.dropIn, got, c.want)
		}
	}
}

func TestServiceRecognizesItsSandbox(t *testing.T) {
	const mounts = `1 0 8:1 / / ro - ext4 /dev/sda1 rw
2 1 0:5 / /home rw,nosuid - tmpfs tmpfs rw
3 2 8:1 /home/alice/My\040files /home/alice/My\040files rw - ext4 /dev/sda1 rw
4 1 8:1 /tmp/systemd-private-1-bucket-relay.service-x/tmp /tmp rw - ext4 /dev/sda1 rw
`
	for path, want := range map[string]bool{"/data": false, "/home/alice/A": true, "/home/alice/My files/A": false, "/tmp/A": true} {
		if got := isHiddenBy(mounts, path); got != want {
			t.Errorf("%s: got %v", path, got)
		}
	}
}
