package selftest

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// healthy returns the configuration of a machine on which every check passes.
func healthy(t *testing.T) Config {
	t.Helper()
	cfg := DefaultConfig("1.2.3")
	cfg.Dir, cfg.ConfigDir, cfg.Service = disktest.MemDir(t), t.TempDir(), serviceWith(func(*service.State) {})
	// Other users can reach the directory, so only the token's own mode protects it.
	if err := errors.Join(os.Chmod(cfg.ConfigDir, 0o755), os.Chmod(filepath.Dir(cfg.ConfigDir), 0o755)); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, filepath.Join(cfg.ConfigDir, "token"), "secret")
	return cfg
}

func serviceWith(change func(*service.State)) func(context.Context) (service.State, error) {
	state := service.State{IsInstalled: true, IsAutomatic: true, IsRunning: true, Restarts: true}
	change(&state)
	return func(context.Context) (service.State, error) { return state, nil }
}

// wantOutcomes runs the self-test. Every check that is not named must pass.
func wantOutcomes(t *testing.T, cfg Config, want map[string]Outcome) (report Report) {
	t.Helper()
	var err error
	synctest.Test(t, func(t *testing.T) { report, err = Run(t.Context(), cfg) })
	if err != nil || len(report.Checks) != len(checks) {
		t.Fatalf("got %+v, %v", report, err)
	}
	got, hasFailed := map[string]Outcome{}, false
	for _, c := range report.Checks {
		if c.Outcome != Pass {
			got[c.Name] = c.Outcome
		}
		hasFailed = hasFailed || c.Outcome == Fail
	}
	if !maps.Equal(got, want) || report.OK == hasFailed {
		t.Errorf("got %+v, want %v", report, want)
	}
	wantEmpty(t, cfg.Dir)
	return report
}

func wantEmpty(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the directory has %v: %v", left, err)
	}
}

func TestHealthyMachinePasses(t *testing.T) {
	tier.IsRoot(t) // CI runs it as an ordinary user and as root
	wantOutcomes(t, healthy(t), nil)
}

func TestWineGetsNoPassForWhatItCannotShow(t *testing.T) {
	cfg := healthy(t)
	cfg.System.IsWine = true
	want := map[string]Outcome{
		"file-system": Skipped, "directory-flush": Skipped, "read-only-file": Skipped, "long-paths": Skipped,
		"token-privacy": Skipped, "service-restart": Skipped,
	}
	wantOutcomes(t, cfg, want)
	cfg.Service, want["service-restart"] = serviceWith(func(s *service.State) { s.Restarts = false }), Fail
	wantOutcomes(t, cfg, want)
}

func TestShareHasEveryRoleButTheInbox(t *testing.T) {
	for kind, share := range map[disk.Kind]*disktest.Share{disk.SMB: disktest.NewSMB(disk.Open), disk.NFS: disktest.NewNFS(disk.Open)} {
		cfg := healthy(t)
		t.Setenv("TMPDIR", disktest.MemDir(t))
		cfg.OpenDir = share.Open
		cfg.FileSystemOf = func(string) (disk.FileSystem, error) { return disk.FileSystem{Kind: kind, Name: "a share"}, nil }
		report := wantOutcomes(t, cfg, map[string]Outcome{
			"file-system": Fail, "writer-detection": Skipped,
			"open-file": Skipped, "read-only-file": Skipped, "names": Skipped, "case-twins": Skipped, "long-paths": Skipped,
		})
		if got := failedRoles(report); got != "inbox" {
			t.Errorf("kind %v: the roles %q do not work", kind, got)
		}
		wantEmpty(t, os.TempDir())
	}
}

func failedRoles(r Report) string {
	var names []string
	for _, role := range r.Roles {
		if !role.Works {
			names = append(names, role.Name)
		}
	}
	return strings.Join(names, " ")
}

// faults describes a disk that misbehaves.
type faults struct {
	sync       error
	overwrites bool // in RenameNew
	writer     func() (bool, error)
	// rename returns the name that a file gets in the directory at path.
	rename func(path, name string) (string, error)
}

type faultyDir struct {
	disk.Dir
	faults
}

func (d faultyDir) Unwrap() disk.Dir { return d.Dir }
func (d faultyDir) Sync() error      { return errors.Join(d.sync, d.Dir.Sync()) }

func (d faultyDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return faultyDir{sub, d.faults}, nil
}

func (d faultyDir) Rename(name string, to disk.Dir, newName string) (err error) {
	if d.rename != nil {
		if newName, err = d.rename(to.Path(), newName); err != nil {
			return err
		}
	}
	return d.Dir.Rename(name, to, newName)
}

func (d faultyDir) RenameNew(name string, to disk.Dir, newName string) error {
	if d.overwrites {
		return d.Dir.Rename(name, to, newName)
	}
	return d.Dir.RenameNew(name, to, newName)
}

func (d faultyDir) Open(name string) (disk.File, error) {
	f, err := d.Dir.Open(name)
	if err != nil || d.writer == nil {
		return f, err
	}
	return faultyFile{f, d.writer}, nil
}

type faultyFile struct {
	disk.File
	writer func() (bool, error)
}

func (f faultyFile) Writer() (bool, error) { return f.writer() }

func refuseExisting(path, name string) (string, error) {
	if _, err := os.Lstat(filepath.Join(path, name)); err == nil && name == "prices" {
		return "", fs.ErrPermission
	}
	return name, nil
}

func TestEachCheckOfTheDiskCanFail(t *testing.T) {
	for name, c := range map[string]struct {
		check string
		faults
	}{
		"no flush":           {"directory-flush", faults{sync: syscall.EINVAL}},
		"unseen writer":      {"writer-detection", faults{writer: func() (bool, error) { return false, nil }}},
		"permanent writer":   {"writer-detection", faults{writer: func() (bool, error) { return true, nil }}},
		"no leases":          {"writer-detection", faults{writer: func() (bool, error) { return false, disk.ErrNoLease }}},
		"rename overwrites":  {"safe-rename", faults{overwrites: true}},
		"file stays":         {"outbox", faults{writer: func() (bool, error) { return true, nil }}},
		"file is unreadable": {"copy", faults{writer: func() (bool, error) { return false, syscall.EIO }}},
		"archive fails":      {"archive", faults{sync: syscall.EIO}},
		"open file stays":    {"open-file", faults{rename: refuseExisting}},
		"read-only stays":    {"read-only-file", faults{rename: refuseExisting}},
		"trailing dot drops": {"names", faults{rename: func(_, name string) (string, error) { return strings.TrimSuffix(name, "."), nil }}},
		"name is retried": {"names", faults{rename: func(_, name string) (string, error) {
			if name == "a?b" {
				return "", syscall.EIO
			}
			return name, nil
		}}},
		"case is ignored": {"case-twins", faults{rename: func(_, name string) (string, error) { return strings.ToLower(name), nil }}},
		"path is too long": {"long-paths", faults{rename: func(path, name string) (string, error) {
			if len(path) > 400 {
				return "", syscall.ENAMETOOLONG
			}
			return name, nil
		}}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := healthy(t)
			cfg.OpenDir = func(path string) (disk.Dir, error) {
				d, err := disk.Open(path)
				if err != nil || filepath.Base(path) != c.check {
					return d, err
				}
				return faultyDir{d, c.faults}, nil
			}
			if report := wantOutcomes(t, cfg, map[string]Outcome{c.check: Fail}); failedRoles(report) == "" {
				t.Error("all roles are said to work")
			}
		})
	}
}

func TestServiceIsChecked(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*service.State)
		want   map[string]Outcome
	}{
		"missing":         {func(s *service.State) { *s = service.State{} }, map[string]Outcome{"service": Skipped, "service-restart": Skipped}},
		"manual":          {func(s *service.State) { s.IsAutomatic = false }, map[string]Outcome{"service": Fail}},
		"stopped":         {func(s *service.State) { s.IsRunning = false }, map[string]Outcome{"service": Fail}},
		"no restart":      {func(s *service.State) { s.Restarts = false }, map[string]Outcome{"service-restart": Fail}},
		"unknown restart": {func(s *service.State) { s.RestartsErr = errors.ErrUnsupported }, map[string]Outcome{"service-restart": Skipped}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := healthy(t)
			cfg.Service = serviceWith(c.change)
			wantOutcomes(t, cfg, c.want)
		})
	}
}

func TestSecretIsChecked(t *testing.T) {
	t.Setenv("TMPDIR", "/tmp") // all users can reach it
	cfg := healthy(t)
	token := filepath.Join(cfg.ConfigDir, "token")
	step := func(err error, want Outcome) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		wantOutcomes(t, cfg, map[string]Outcome{"token-privacy": want})
	}
	step(os.Chmod(token, 0o644), Fail)
	if !tier.IsRoot(t) {
		step(os.Chmod(cfg.ConfigDir, 0), Skipped)
		step(os.Chmod(cfg.ConfigDir, 0o755), Fail)
	}
	step(os.Rename(token, filepath.Join(cfg.ConfigDir, "network.key")), Fail)
	step(os.Remove(filepath.Join(cfg.ConfigDir, "network.key")), Skipped)
}

func TestSpoolIsRefused(t *testing.T) {
	cfg, spool := healthy(t), t.TempDir()
	below, link := filepath.Join(spool, "below"), filepath.Join(t.TempDir(), "link")
	if err := errors.Join(os.Mkdir(filepath.Join(spool, ".relay"), 0o700), os.Mkdir(below, 0o700), os.Symlink(below, link)); err != nil {
		t.Fatal(err)
	}
	for _, cfg.Dir = range []string{spool, below, link} {
		if _, err := Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "is an outbox or inbox") {
			t.Errorf("%s: got %v", cfg.Dir, err)
		}
	}
}

func TestInterruptLeavesNothing(t *testing.T) {
	cfg := healthy(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cfg.OpenDir = func(path string) (disk.Dir, error) { cancel(); return disk.Open(path) }
	if _, err := Run(ctx, cfg); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	wantEmpty(t, cfg.Dir)
}
