package service

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// fakeSystemd replaces systemctl and journalctl with a script. calls returns the arguments of all runs.
func fakeSystemd(t *testing.T, script string) (s systemd, calls func() string) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	script = "#!/bin/sh\ncd " + dir + "\necho \"$*\" >>calls\n" + script
	if err := errors.Join(os.WriteFile(dir+"/systemctl", []byte(script), 0o700), os.Symlink("systemctl", dir+"/journalctl")); err != nil {
		t.Fatal(err)
	}
	return systemd{runDir: dir, unitDir: dir}, func() string {
		text, _ := os.ReadFile(dir + "/calls") // missing without a run
		return strings.ReplaceAll(string(text), unitName, "UNIT")
	}
}

func TestMachineWithoutSystemdHasNoService(t *testing.T) {
	s, calls := fakeSystemd(t, "")
	s.runDir += "/missing"
	if s.IsInstalled(t.Context()) || s.Unit(t.Context(), "/relay.yaml") != nil || calls() != "" {
		t.Errorf("there is a service; calls: %q", calls())
	}
}

func TestUnitIncludesDropInsThatAreNotLoadedYet(t *testing.T) {
	s, _ := fakeSystemd(t, `echo "$PWD/bucket-relay.service"`)
	dropIn := s.unitDir + "/" + unitName + ".d/50-setup.conf"
	if err := os.Mkdir(filepath.Dir(dropIn), 0o700); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, s.unitDir+"/"+unitName, "User=first\nExecStart=/bin/relay start --config /relay.yaml\n")
	nodetest.MustWrite(t, dropIn, Settings{User: &userdb.User{Name: "bob"}}.DropIn())
	if u := s.Unit(t.Context(), "/relay.yaml"); u == nil || u.User != "bob" || u.UserFile != dropIn {
		t.Errorf("got %+v", u)
	}
	if u := s.Unit(t.Context(), "/other.yaml"); u != nil {
		t.Errorf("another configuration: got %+v", u)
	}
}

func TestOnlyTheUnitsUserGetsItsGroups(t *testing.T) {
	s, _ := fakeSystemd(t, `printf 'User=relay\nGroup=\nSupplementaryGroups=70003 no-such-group 70004\n'`)
	for name, want := range map[string][]int{"relay": {70003, 70004}, "other": nil} {
		u := &userdb.User{Name: name, UID: 900, GID: 900}
		if s.AddGroups(t.Context(), u); u.GID != 900 || !slices.Equal(u.Groups, want) {
			t.Errorf("got %+v", u)
		}
	}
}

func TestEnableReportsWhyTheServiceHasFailed(t *testing.T) {
	s, calls := fakeSystemd(t, `case $1 in restart | is-active) echo broken >&2; exit 1 ;; --unit=*) echo last words ;; esac`)
	err := s.Enable(t.Context(), true)
	if err == nil || !strings.HasSuffix(err.Error(), "broken") || calls() != "enable --no-reload UNIT\ndaemon-reload\nrestart UNIT\n" {
		t.Errorf("got %v after %q", err, calls())
	}
	if err := s.CheckRunning(t.Context()); err == nil || !strings.HasSuffix(err.Error(), "last words") {
		t.Errorf("got %v", err)
	}
}

func TestResumeStartsTheSuspendedUnitsEvenAfterAnError(t *testing.T) {
	s, calls := fakeSystemd(t, `case $1 in list-units) printf 'a loaded active\nb loaded active\n' ;; stop) exit 1 ;; esac`)
	resume, err := s.Suspend(t.Context())
	if err == nil || resume() != nil || !strings.HasSuffix(calls(), "stop a b\nstart a b\n") {
		t.Errorf("got %v after %q", err, calls())
	}
}

func TestReachesLooksThroughTheServicesProcess(t *testing.T) {
	dirs := []string{t.TempDir(), "/no-such-directory"}
	const noProcess = 1 << 30 // has no directories
	for pid, want := range map[int][2]bool{0: {false, false}, os.Getpid(): {true, true}, noProcess: {true, false}} {
		s, _ := fakeSystemd(t, fmt.Sprint("echo ", pid))
		if isRunning, reaches, err := s.Reaches(t.Context(), dirs); [2]bool{isRunning, reaches} != want || err != nil {
			t.Errorf("process %d: got %t, %t, %v", pid, isRunning, reaches, err)
		}
	}
}
