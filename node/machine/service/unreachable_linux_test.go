package service

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
)

func TestUnreachableDirectoriesAreOmittedUntilTheyReturn(t *testing.T) {
	s := systemd{unitDir: t.TempDir(), overrideDir: t.TempDir()}
	settings := Settings{DataDir: "/tmp/dead/data", Dirs: []string{"/home/bob/dead/Bob's", "/dead/in", "/home/bob/out"}, Closed: []string{"/tmp/dead/closed"}}
	file, override := dropInsIn(s.unitDir)[0], dropInsIn(s.overrideDir)[0]
	if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(settings.DropIn()), 0o644)); err != nil {
		t.Fatal(err)
	}
	start := func(dead string, wantReload bool) string {
		t.Helper()
		_, hasChanged, err := s.override(func(paths []string) map[string]error {
			failed := map[string]error{}
			for _, path := range paths {
				if strings.Contains(path, dead) {
					failed[path] = syscall.EIO
				}
			}
			return failed
		})
		if err != nil || hasChanged != wantReload {
			t.Fatalf("%s: got %v, %v", dead, hasChanged, err)
		}
		text, _ := os.ReadFile(override)
		return string(text)
	}
	start("none", false)
	text, opened := start("dead", true), ""
	for line := range strings.Lines(text) {
		opened += openedBy(line)
	}
	if opened != settings.DataDir+"/home/bob/out" || !strings.Contains(text, "output+error") {
		t.Errorf("got\n%s", text)
	}
	start("dead", false)
	if text := start("/srv", true); !strings.Contains(text, "\nReadWritePaths=\n") {
		t.Errorf("got\n%s", text)
	}
	if text, err := os.ReadFile(templateDropIn(override, Worker)); !strings.Contains(string(text), "\nReadWritePaths=\n") {
		t.Errorf("a worker depends on /srv: %v\n%s", err, text)
	}
	if text := start("none", true); text != "" {
		t.Errorf("got\n%s", text)
	}
}

// systemd would follow the link as root, and so reveal a directory that its owner cannot reach.
func TestInstanceStartsWithoutALinkOfAnotherUser(t *testing.T) {
	s, link := systemd{unitDir: t.TempDir(), overrideDir: t.TempDir()}, filepath.Join(t.TempDir(), "data")
	name := strings.TrimPrefix(Instance{"each", "a"}.DropInFile(), UnitDir)
	target, owner := link, -1 // a loop is unreachable for every user
	if tier.IsRoot(t) {
		target, owner = t.TempDir(), 4711
	}
	err := errors.Join(os.Symlink(target, link), os.Lchown(link, owner, -1), os.Mkdir(filepath.Dir(s.unitDir+name), 0o755),
		os.WriteFile(s.unitDir+name, []byte("BindPaths=-"+link+"\n"), 0o644))
	_, _, overrideErr := s.override(mount.Probe)
	text, readErr := os.ReadFile(s.overrideDir + name)
	if err := errors.Join(err, overrideErr, readErr); err != nil || strings.Contains(string(text), "BindPaths") {
		t.Errorf("got %v and\n%s", err, text)
	}
}

func TestOnlyPermittedSourcesOfBindMountsAreRecorded(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	s := systemd{unitDir: t.TempDir(), sourcesFile: filepath.Join(t.TempDir(), "mounts")}
	dropIn := s.unitDir + "/bucket-relay.service.d/override.conf"
	text := strings.ReplaceAll("BindPaths=-TOP/plain TOP/plain:/srv/in:rbind\nBindReadOnlyPaths=-TOP/own -TOP/open/rejected -TOP/missing\n", "TOP", top)
	err = errors.Join(err, os.Mkdir(top+"/plain", 0o700), os.Mkdir(top+"/open", 0o700), os.Chmod(top+"/open", 0o777),
		os.Symlink("plain", top+"/own"), os.Symlink("../plain", top+"/open/rejected"),
		os.Mkdir(filepath.Dir(dropIn), 0o755), os.WriteFile(dropIn, []byte(text), 0o644), s.recordSources(nil))
	got, readErr := os.ReadFile(s.sourcesFile)
	want := mount.Sources{"/srv/in": {top + "/plain"}, top + "/own": {top + "/plain"}}.Encode()
	if err := errors.Join(err, readErr); err != nil || string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
	if err := errors.Join(os.Remove(dropIn), s.recordSources(nil)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(s.sourcesFile); err == nil {
		t.Error("the record outlasts its mounts")
	}
}
