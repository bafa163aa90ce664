//go:build unix

package service

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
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

func TestDropInOpensExactlyTheDirectories(t *testing.T) {
	for dir, want := range map[string]string{
		"/srv/A":           "",
		"/srv2":            `ReadWritePaths="-/srv2"`,
		`/data/50% "a"\ b`: `ReadWritePaths="-/data/50%% \"a\"\\ b"`,
		"/home/alice/A":    "ProtectHome=tmpfs\n" + `BindPaths="-/home/alice/A"`,
		"/tmp/Bob's":       `BindPaths="-/tmp/Bob's"` + "\n" + `BindPaths="-/tmp/Bob\"'\"s"`,
		"/var/tmp/A":       `BindPaths="-/var/tmp/A"`,
	} {
		if _, got, _ := strings.Cut((Settings{Dirs: []string{dir}}).DropIn(), "[Service]\n"); strings.TrimSpace(got) != want {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
	}
}

func TestDropInNamesItsUserIfSystemdAcceptsTheName(t *testing.T) {
	for name, want := range map[string]string{"bob": "User=bob\nGroup=\n", `AD\bob`: "User=7\nGroup=\n", "7": "User=7\nGroup=\n"} {
		if got := (Settings{User: &userdb.User{Name: name, UID: 7, GID: 8}}).DropIn(); !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestDropInAvoidsAttachedFileSystems(t *testing.T) {
	packaged, err := os.ReadFile("../../../deploy/bucket-relay.service")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ point, dir, opened string }{
		{"/data/nas", "/data/nas", "/data"},
		{"/data/nas", "/data/nas/inner/scans", "/data"},
		{"/data/nas", "/data/nas2", "/data/nas2"},
		{"/nas", "/nas/scans", "/"},
		{"/srv", "/srv/scans", "/"},
		{"/srv/nas", "/srv/nas/scans", ""},
	} {
		s := Settings{Dirs: []string{c.dir}, MountPoints: []string{c.point + "/inner", c.point}}
		var u Unit
		u.Apply("unit", string(packaged))
		u.Apply("drop-in", s.DropIn())
		if u.Enters(mount.Attached{Point: c.point}) || u.IsReadOnly(c.dir) || strings.Join(s.Opened(), " ") != c.opened {
			t.Errorf("%s on %s: got\n%s", c.dir, c.point, s.DropIn())
		}
		if unmounted := (Settings{Dirs: s.Dirs, MountPoints: u.mountPoints}); unmounted.DropIn() != s.DropIn() {
			t.Errorf("%s while %s is not mounted: got\n%s", c.dir, c.point, unmounted.DropIn())
		}
	}
}

func TestMountNeverOpensAHomeDirectory(t *testing.T) {
	s := Settings{Dirs: []string{"/home/bob/nas/scans"}, MountPoints: []string{"/home/bob/nas"}}
	if got := s.Opened(); !slices.Equal(got, s.Dirs) {
		t.Errorf("got %q", got)
	}
}

func TestPrivateDirectoryCannotHaveBothQuotes(t *testing.T) {
	for dir, isValid := range map[string]bool{`/home/a/b's`: true, `/home/a/5"`: true, `/data/b's 5"`: true, `/home/a/b's 5"`: false} {
		if err := (Settings{Dirs: []string{dir}}).Validate(); (err == nil) != isValid {
			t.Errorf("%s: got %v", dir, err)
		}
	}
}

// Before version 245, systemd uses a file on standard input as the default output too.
func TestUnitsNameTheirOutput(t *testing.T) {
	units, err := filepath.Glob("../../../deploy/*.service")
	if err != nil || len(units) == 0 {
		t.Fatal(units, err)
	}
	for _, unit := range units {
		if text, err := os.ReadFile(unit); !strings.Contains(string(text), "\nStandardOutput=journal\n") {
			t.Errorf("%s does not log to the journal (%v)", unit, err)
		}
	}
}

// An attempt that ends during a stop does not count, so the file would be retried at once and forever.
func TestServicesOutliveACommandThatExhaustsTheMemory(t *testing.T) {
	for _, command := range []string{"each", Worker} {
		text, err := os.ReadFile("../../../deploy/bucket-relay-" + command + "@.service")
		if !strings.Contains(string(text), "\nOOMPolicy=continue\n") {
			t.Errorf("the unit of %s lacks OOMPolicy=continue (%v)", command, err)
		}
	}
}

func TestOnlyAPrivateClosedOutboxNeedsARestart(t *testing.T) {
	for dir, want := range map[string]bool{"/srv/A": false, "/home/alice/A": true} {
		var u Unit
		text := Settings{Closed: []string{dir}}.DropIn()
		if u.Apply("drop-in", text); NeedsRestart("", text) != want || !slices.Equal(u.Closed, []string{dir}) {
			t.Errorf("%s: got %q from\n%s", dir, u.Closed, text)
		}
	}
}
