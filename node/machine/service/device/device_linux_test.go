package device

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// mustMakeTree returns a directory with dev and opt. FIFOs stand in for the devices, which only root can create.
func mustMakeTree(t *testing.T) (top string, _ tree) {
	t.Helper()
	top, err := filepath.EvalSymlinks(t.TempDir())
	for dir := range strings.FieldsSeq("dev/dri/by-path dev/serial/by-id dev/pts dev/shm dev/empty opt") {
		err = errors.Join(err, os.MkdirAll(top+"/"+dir, 0o755))
	}
	for node := range strings.FieldsSeq("null tty tty1 ttyUSB0 nvidia0 nvidiactl dri/card0 dri/renderD128 pts/0") {
		err = errors.Join(err, syscall.Mkfifo(top+"/dev/"+node, 0o600))
	}
	for link, target := range map[string]string{
		"dev/dri/by-path/pci-0:2": "../renderD128",
		"dev/serial/by-id/acme":   "../../ttyUSB0",
		"dev/serial/by-id/gone":   "../../ttyUSB9",
		"dev/stdin":               "tty1",
		"dev/gpu":                 "dri",
		"opt/port":                "../dev/serial/by-id/acme",
		"opt/gpus":                "../dev/dri",
		"opt/input":               "../dev/stdin",
		"opt/discard":             "../dev/null",
	} {
		err = errors.Join(err, os.Symlink(target, top+"/"+link))
	}
	if err != nil {
		t.Fatal(err)
	}
	return top, tree{dir: top + "/dev", kind: fs.ModeNamedPipe}
}

func TestFindSelectsOnlyTheNamedDevices(t *testing.T) {
	top, devices := mustMakeTree(t)
	short := func(paths ...string) string { return strings.ReplaceAll(strings.Join(paths, " "), devices.dir+"/", "") }
	for path, want := range map[string][3]string{ // the required path, the nodes and the aliases
		"dev/dri/card0":           {"dri/card0", "dri/card0", ""},
		"dev/dri":                 {"dri", "dri/by-path/pci-0:2 dri/card0 dri/renderD128", "dri/renderD128"},
		"dev/dri/by-path/pci-0:2": {"dri/by-path/pci-0:2", "dri/by-path/pci-0:2", "dri/renderD128"},
		"dev/serial/by-id":        {"serial/by-id", "serial/by-id/acme", "ttyUSB0"},
		"dev/gpu/card0":           {"gpu/card0", "gpu/card0", "dri/card0"},
		"dev/nvidia*":             {"", "nvidia0 nvidiactl", ""},
		"dev/tty*":                {"", "tty1 ttyUSB0", ""},
		"opt/port":                {"serial/by-id/acme", "serial/by-id/acme", "ttyUSB0"},
		"opt/gpus/card0":          {"dri/card0", "dri/card0", ""},
	} {
		s, err := devices.find(top + "/" + path)
		if got := [3]string{short(s.Required), short(s.Nodes...), short(s.Aliases...)}; err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", path, got, err, want)
		}
	}
}

func TestFindExplainsAPathWithoutDevices(t *testing.T) {
	top, devices := mustMakeTree(t)
	for want, paths := range map[error]string{
		ErrOrdinary: "opt opt/missing opt/input opt/discard dev/null dev/stdin dev/pts/0 dev/shm/new dev/tcp/host/80 devices",
		ErrMissing:  "dev/dri/card9 dev/empty dev/video* dev/serial/by-id/gone dev/x[",
		ErrAll:      "dev dev/* dev/*/* dev/[a-z]*",
	} {
		for path := range strings.FieldsSeq(paths) {
			if s, err := devices.find(top + "/" + path); !errors.Is(err, want) {
				t.Errorf("%s: got %+v, %v; want %v", path, s, err, want)
			}
		}
	}
}

func TestInText(t *testing.T) {
	for text, want := range map[string]string{
		"/dev/dri/":                                "/dev/dri",
		"--device=/dev/x":                          "/dev/x",
		"-d/dev/x":                                 "/dev/x",
		"vaapi=gpu:/dev/dri/by-path/pci-0:2":       "/dev/dri/by-path/pci-0:2",
		"qsv=hw,child_device=/dev/x,mode=1":        "/dev/x",
		"/dev/a,/dev/b,b9600":                      "/dev/a /dev/b",
		"/dev/null:9600":                           "/dev/null",
		`scan -d "/dev/a" </dev/b | tee '/dev/c';`: "/dev/a /dev/b /dev/c",
		"/dev/../etc/passwd":                       "/etc/passwd",
		"/srv/dev/x https://example.com/dev/x":     "",
		"$HOME/dev/x {result}/dev/x s,/dev/x,y,":   "",
	} {
		if got := strings.Join(InText(text), " "); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

// nodeInfo describes a device with a group and a mode.
type nodeInfo struct {
	fs.FileInfo
	gid  uint32
	mode fs.FileMode
}

func (n nodeInfo) Mode() fs.FileMode { return n.mode }
func (n nodeInfo) Sys() any          { return &syscall.Stat_t{Gid: n.gid} }

func TestOnlyAGroupThatHelpsIsNamed(t *testing.T) {
	named := userdb.GroupName(1)
	for _, c := range []struct {
		info    nodeInfo
		canRead bool
		want    string
	}{
		{info: nodeInfo{gid: 1, mode: 0o660}, want: named},
		{info: nodeInfo{gid: 1, mode: 0o664}, canRead: true, want: named},
		{info: nodeInfo{gid: 1, mode: 0o644}, canRead: true},
		{info: nodeInfo{gid: 1, mode: 0o600}},
		{info: nodeInfo{gid: 0, mode: 0o660}},
	} {
		if got := helpfulGroup(c.info, c.canRead); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestEachRemedyAppearsOnce(t *testing.T) {
	_, devices := mustMakeTree(t)
	var denied denials
	for _, c := range [][2]string{{"dri/card0", "video"}, {"dri/renderD128", "video"}, {"dri/by-path/pci-0:2", "video"}, {"tty1", ""}} {
		info, err := os.Stat(devices.dir + "/" + c[0])
		if err != nil {
			t.Fatal(err)
		}
		denied.add(denial{group: c[1]}, info, c[0])
	}
	want := []string{
		"the user relay cannot use dri/card0, dri/renderD128 without the group video; run 'sudo usermod -aG video relay', and repeat this command",
		`the user relay cannot use tty1; to allow more, add a udev rule with OWNER="relay", and repeat this command`,
	}
	if got := denied.explain("relay"); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestCheckAcceptsUsableDevices(t *testing.T) {
	_, devices := mustMakeTree(t)
	s, err := devices.find(devices.dir + "/dri")
	if notes, failure := s.Check(); err != nil || failure != nil || notes != nil {
		t.Errorf("got %q, %v, %v", notes, failure, err)
	}
}
