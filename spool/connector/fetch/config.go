package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
)

// Defaults of the command-line flags.
const (
	DefaultParallel = 4
	DefaultSettle   = 5 * time.Second
	// DefaultRemovingSettle applies with Delete or MoveTo, where a file is expected to be final, and a part of it is a
	// fault. With maxLinger, a run that cron starts every minute still ends before the next.
	DefaultRemovingSettle = 45 * time.Second
	// DefaultRemoveAfter outlasts the stall of an upload that can still continue.
	DefaultRemoveAfter = time.Hour
)

// maxParallel bounds Config.Parallel.
const maxParallel = 100

// Config configures the functions of this package. It must not change during a call.
type Config struct {
	// Source is the remote directory. The caller closes it.
	Source remote.Source
	// CredentialFiles are the files with which Source logs in. They may be missing or ""; see Once.
	CredentialFiles []string
	// Out is the existing directory in which files are published, usually an outbox.
	Out string
	// Next returns the start of the round that follows a round which began at the given time. Run requires it.
	// For Once it is optional, and determines when the node expects the next run.
	Next func(time.Time) time.Time
	// Settle is how long a file must be unchanged between two listings. With 0, one listing is enough.
	Settle time.Duration
	// DoneSuffix replaces Settle if it is set. A file is then ready when a file with its name and this
	// suffix exists and is not older. That done file is not fetched.
	DoneSuffix string
	// AcceptOlderDoneFile lets an older done file count too, once its file has been unchanged for Settle.
	AcceptOlderDoneFile bool
	// Match selects the files that match one of its patterns, or all files if it is empty. Exclude leaves out
	// files and directories. A file with a temporary ending is fetched only if a pattern of Match spells out that ending.
	Match, Exclude spool.Patterns
	// Subdirectories also fetches the files below the source's subdirectories, under their paths.
	Subdirectories bool
	// Ordered holds back the later files while an older one is not ready or cannot be downloaded.
	Ordered bool
	// Parallel is the number of concurrent downloads or removals, from 1 to 100.
	Parallel int
	// Delete deletes a remote file when its local file has left the outbox. MoveTo moves it to that
	// directory instead; see remote.Source.Move.
	Delete bool
	MoveTo string
	// RemoveAfter is how long a file on an SFTP server must be unchanged after its download before it is deleted or
	// moved. It does not apply to a file with a done file that is not older.
	RemoveAfter time.Duration

	// OnStart, if set, is called once the source's directory in the outbox is locked.
	OnStart func()
	// Report, if set, receives what happens to each file. It is called by one goroutine at a time.
	Report func(Result)
	// OnError, if set, receives warnings and each new cause that blocks all files. It is called like Report.
	OnError func(error)
	// OnResume, if set, is called when the cause that has blocked all files has ended. It is called like Report.
	OnResume func()
	// Progress, if set, receives the downloaded bytes of a large file after each write. It is called concurrently.
	Progress func(v remote.Version, bytes int64)
	// OpenDir opens the outbox. Nil means disk.Open, with the check of package mount.
	OpenDir func(path string) (disk.Dir, error)

	location        string // of Source
	checkpointBytes int64  // 0: checkpointBytes
	// task receives the progress of the rounds. It is nil unless the fetcher reports its status.
	task *connector.Task
}

// Validate reports all configuration errors at once, one per line.
func (c Config) Validate() error {
	var found []error
	problem := func(format string, args ...any) { found = append(found, fmt.Errorf(format, args...)) }
	if c.Out == "" {
		problem("--out is missing: specify the outbox in which to publish the files")
	}
	if c.Parallel < 1 || c.Parallel > maxParallel {
		problem("--parallel %d is out of range: must be from 1 to %d", c.Parallel, maxParallel)
	}
	if c.Settle < 0 {
		problem("--settle cannot be negative")
	}
	if c.RemoveAfter < 0 {
		problem("--remove-after cannot be negative")
	}
	if c.DoneSuffix != "" && (spool.CheckName("a"+c.DoneSuffix) != nil || strings.ContainsAny(c.DoneSuffix, "*{")) {
		problem("--done-file %q must be the text that the partner appends to a file's name, such as .done", c.DoneSuffix)
	}
	if c.AcceptOlderDoneFile && c.DoneSuffix == "" {
		problem("--accept-older-done-file needs --done-file")
	}
	if c.Ordered && c.Subdirectories {
		problem("--ordered cannot be combined with --subdirectories, which an ordered outbox does not support")
	}
	if c.Delete && c.MoveTo != "" {
		problem("--delete cannot be combined with --move-to")
	}
	if c.MoveTo != "" {
		if _, err := c.moveToInSource(); err != nil {
			found = append(found, err)
		}
	}
	return errors.Join(found...)
}

// resolve validates the configuration and returns it with an absolute path and defaults.
func (c Config) resolve() (_ Config, err error) {
	if err := c.Validate(); err != nil {
		return c, err
	}
	if c.Report == nil {
		c.Report = func(Result) {}
	}
	if c.OnError == nil {
		c.OnError = func(error) {}
	}
	if c.OpenDir == nil {
		c.OpenDir = mount.Inherited().Open
	}
	if c.location == "" {
		c.location = c.Source.Location()
	}
	c.checkpointBytes = cmp.Or(c.checkpointBytes, checkpointBytes)
	c.Out, err = filepath.Abs(c.Out)
	return c, err
}

// removes reports whether remote files are deleted or moved.
func (c Config) removes() bool { return c.Delete || c.MoveTo != "" }

// isS3 reports whether the source is a bucket. It has no directories, and its names never ignore case.
func (c Config) isS3() bool {
	if c.Source != nil {
		c.location = c.Source.Location()
	}
	return strings.HasPrefix(c.location, "s3://")
}

// mayBeMailbox reports whether reading a file may remove it from the server. An ETag does not rule that out, because
// the queued messages of an SFTP server have one too.
func (c Config) mayBeMailbox() bool { return !c.isS3() }

// moveTarget is the directory of Config.MoveTo as a listing of the source would show it. Listings must leave it out, or
// each moved file would be fetched again. SFTP does not show whether a server ignores case, so any server may.
type moveTarget struct {
	dir           string // the path below the source's directory; "" if it is elsewhere
	isCertain     bool   // the source's directory has the same spelling in the URL and in MoveTo
	mayIgnoreCase bool
}

func (t moveTarget) is(dir string) bool { return t.isCertain && dir == t.dir }
func (t moveTarget) mayBe(dir string) bool {
	if t.mayIgnoreCase {
		return strings.EqualFold(dir, t.dir)
	}
	return dir == t.dir
}

// moveToInSource locates MoveTo relative to the source's directory.
func (c Config) moveToInSource() (moveTarget, error) {
	if c.MoveTo == "" {
		return moveTarget{}, nil
	}
	source := strings.TrimPrefix(c.Source.Location(), "s3://") // which is not escaped
	if location, err := url.Parse(source); err == nil && strings.Contains(source, "://") {
		source = location.Path
	} else {
		_, source, _ = strings.Cut(source, "/")
	}
	source = path.Join("/", source)
	target := path.Clean(c.MoveTo)
	if !path.IsAbs(target) {
		target = path.Join(source, target)
	} else if c.Subdirectories && strings.HasPrefix(source+"/", "/~/") {
		return moveTarget{}, errors.New("cannot determine whether --move-to is inside the source, which is relative to the home directory: give --move-to as a relative path")
	}
	start := moveTarget{dir: source, isCertain: true, mayIgnoreCase: !c.isS3()}
	if start.is(target) {
		return moveTarget{}, fmt.Errorf("--move-to %s is the source directory itself: name another directory, such as done or ../done", c.MoveTo)
	}
	if start.mayBe(target) {
		return moveTarget{}, fmt.Errorf("--move-to %s is the source directory itself on a server that ignores case: name another directory, such as done or ../done", c.MoveTo)
	}
	for parent := target; parent != "/"; {
		if parent = path.Dir(parent); start.mayBe(parent) {
			return moveTarget{strings.TrimPrefix(target[len(parent):], "/"), start.is(parent), start.mayIgnoreCase}, nil
		}
	}
	return moveTarget{}, nil
}
