package selftest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// dirPrefix begins the names of the self-test's directories. A copied directory skips hidden names.
const dirPrefix = ".bucket-relay-selftest-"

// Config says what to test. Tests replace the functions.
type Config struct {
	Dir          string // the parent of the self-test's own directory
	Version      string // of the program
	ConfigDir    string // has the service's token or network key
	System       System
	OpenDir      func(path string) (disk.Dir, error)
	FileSystemOf func(path string) (disk.FileSystem, error)
	Service      func(context.Context) (service.State, error)
}

// System describes the operating system.
type System struct {
	Name   string `json:"name"` // with its version and build
	IsWine bool   `json:"wine,omitempty"`
}

// DefaultConfig returns the configuration for this machine.
func DefaultConfig(version string) Config {
	return Config{
		Dir:          os.TempDir(),
		Version:      version,
		ConfigDir:    filepath.Dir(service.Paths().ConfigFile),
		System:       thisSystem(),
		OpenDir:      disk.Open,
		FileSystemOf: disk.FileSystemOf,
		Service:      service.Local().State,
	}
}

// check is one line of the report. run returns nil for a pass, a skip if it has no result, and otherwise the failure.
type check struct {
	name    string
	run     func(context.Context, testbed) error
	proves  string // the reason of a pass
	notWine string // what Wine cannot show, if anything
}

// testbed is the environment of one check.
type testbed struct {
	Config
	dir        string // empty at the start
	fileSystem disk.FileSystem
}

// skip is the reason why a check has no result.
type skip string

func (s skip) Error() string { return string(s) }

var checks = []check{
	{name: "file-system", run: checkFileSystem, proves: "outboxes and inboxes can be on it", notWine: "the type of a real volume"},
	{name: "directory-flush", run: checkFlush, proves: "the system accepts the flush of a directory", notWine: "whether Windows flushes a directory"},
	{name: "writer-detection", run: checkWriters, proves: "a file counts as open until its writer closes it"},
	{name: "safe-rename", run: checkSafeRename, proves: "a file can get its name without replacing another file"},
	{name: "outbox", run: checkOutbox, proves: "an outbox takes a file, reads it and removes it"},
	{name: "copy", run: checkCopy, proves: "a file is copied, and stays in place"},
	{name: "archive", run: checkArchive, proves: "a sent file reaches the archive"},
	{name: "open-file", run: inInbox(checkOpenFile), proves: "an open file delays no other file, and gets its new version"},
	{
		name:    "read-only-file",
		run:     inInbox(checkReadOnlyFile),
		proves:  "a read-only file gets its new version",
		notWine: "the read-only attribute",
	},
	{name: "names", run: inInbox(checkNames), proves: "each difficult name is stored exactly, or rejected"},
	{name: "case-twins", run: inInbox(checkCaseTwins), proves: "a name in another case replaces nothing"},
	{name: "long-paths", run: inInbox(checkLongPath), proves: "a path of 400 characters works", notWine: "the limits of paths"},
	{name: "token-privacy", run: checkSecret, proves: "ordinary users cannot read the token or network key", notWine: "ACLs"},
	{name: "service", run: checkService, proves: "it is installed, starts at boot, and runs"},
	{name: "service-restart", run: checkRestart, proves: "it is set to restart after a crash", notWine: "restarts after a crash"},
}

// Run performs all checks. An error means that they could not run, or that their directory could not be removed.
// In the second case the report is complete.
func Run(ctx context.Context, cfg Config) (_ Report, err error) {
	cfg.Dir, err = filepath.Abs(cfg.Dir)
	if err != nil {
		return Report{}, err
	}
	fileSystem, err := cfg.FileSystemOf(cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return Report{}, fmt.Errorf("%s: %w; name a directory on the disk of your outboxes and inboxes", cfg.Dir, fs.ErrNotExist)
	}
	if err != nil {
		return Report{}, err
	}
	if spool := enclosingSpool(cfg.Dir); spool != "" {
		return Report{}, fmt.Errorf("%s is an outbox or inbox; name another directory on the same disk", spool)
	}
	own, err := os.MkdirTemp(cfg.Dir, dirPrefix)
	if err != nil {
		return Report{}, fmt.Errorf("create the self-test's directory: %w; every role except --copy needs write access", err)
	}
	defer func() { err = errors.Join(err, safepath.RemoveAll(own)) }()

	report := Report{Version: cfg.Version, System: cfg.System, Dir: cfg.Dir, FileSystem: fileSystem.Name, OK: true, Manual: manualTests}
	for _, c := range checks {
		t := testbed{cfg, filepath.Join(own, c.name), fileSystem}
		if err := errors.Join(ctx.Err(), safepath.Mkdir(t.dir, 0o700)); err != nil {
			return Report{}, err
		}
		result := c.resultOf(c.run(ctx, t), cfg.System)
		report.Checks = append(report.Checks, result)
		if result.Outcome == Fail {
			report.OK = false
		}
	}
	report.Roles = rolesOf(report.Checks)
	return report, nil
}

func (c check) resultOf(err error, on System) Result {
	var why skip
	switch {
	case errors.As(err, &why):
		return Result{c.name, Skipped, string(why)}
	case err != nil:
		return Result{c.name, Fail, err.Error()}
	case on.IsWine && c.notWine != "":
		return Result{c.name, Skipped, "it found no fault, but Wine cannot show " + c.notWine}
	}
	return Result{c.name, Pass, c.proves}
}

// enclosingSpool returns the outbox or inbox at or above dir, or "".
func enclosingSpool(dir string) string {
	if resolved, err := safepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	for ; ; dir = filepath.Dir(dir) {
		if _, err := os.Lstat(filepath.Join(dir, ".relay")); err == nil {
			return dir
		}
		if dir == filepath.Dir(dir) {
			return ""
		}
	}
}
