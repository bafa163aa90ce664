package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// SpoolProbe holds the tests of the file system that a node runs when it opens one outbox or inbox.
type SpoolProbe struct {
	Role  string // as in [Directory]
	At    Position
	Dir   string   // names the entry; it is the copied directory if there is one
	Paths []string // the outbox or inbox, and then its archive if it has one
	// Run takes the open directories of Paths. It creates and removes hidden files in them.
	Run func(dirs []disk.Dir) error
}

// SpoolProbes returns the probes of all outboxes and inboxes, except the outboxes that are a part of data_dir.
func (c Config) SpoolProbes() (all []SpoolProbe) {
	for i, u := range c.Uploaders {
		if u.ListedSpool() == "" {
			continue
		}
		entry := fmt.Sprintf("uploaders[%d]", i)
		p := SpoolProbe{Role: roleOutbox, At: c.At(entry+".spool", entry), Dir: u.Dir(), Paths: []string{u.Spool}}
		p.Run = func(dirs []disk.Dir) error { return outbox.Probe(dirs[0], nil) }
		if u.ListedArchive() != "" {
			p.Paths = append(p.Paths, u.Archive)
			p.Run = func(dirs []disk.Dir) error { return outbox.Probe(dirs[0], dirs[1]) }
		}
		all = append(all, p)
	}
	for i, col := range c.Collectors {
		entry := fmt.Sprintf("collectors[%d]", i)
		p := SpoolProbe{Role: roleInbox, At: c.At(entry+".spool", entry), Dir: col.Spool, Paths: []string{col.Spool}}
		cfg := inbox.Config{
			Dir:                  col.Spool,
			FileMode:             col.FileMode,
			Group:                col.FileGroup,
			AcknowledgeProcessed: col.Acknowledge == AcknowledgeProcessed,
		}
		p.Run = func(dirs []disk.Dir) error { return inbox.Probe(dirs[0], cfg) }
		all = append(all, p)
	}
	return all
}

// checkArchives rejects an archive on a network or FUSE file system that is unsuitable according to
// outbox.CheckArchive. That test creates and removes a hidden file in the archive.
func (c Config) checkArchives(ps *Problems) {
	for _, u := range c.Directories() {
		if u.Role != roleArchive || u.hung {
			continue
		}
		if err, ok := errors.AsType[*spool.RemedyError](outbox.CheckArchive(u.Path)); ok {
			ps.Add(u.At, err.Remedy, "%v", err.Err)
			ps.markFaults(len(*ps)-1, u.Path)
		}
	}
}

// checkInboxFileSystem adds a problem for an inbox on a network or FUSE file system, and reports whether it has.
func (c Config) checkInboxFileSystem(ps *Problems, u Directory) (isRejected bool) {
	cluster := filepath.Base(u.Path)
	if len(u.clusters) > 0 {
		cluster = string(u.clusters[0])
	}
	refusal, isRejected := errors.AsType[*spool.RemedyError](CheckInboxPlace(c.File, cluster, u.Path))
	if !isRejected {
		return false
	}
	if !Exists(u.Path) && c.OpenedDirs()[u.Path] { // the node waits for a disk that is mounted below the share
		return false
	}
	ps.Add(u.At, refusal.Remedy, "%v", refusal.Err)
	return true
}

// CheckInboxPlace returns a *spool.RemedyError if an inbox at path is on a share, or would be created there. The remedy
// has the command that moves the files of a local inbox to that path. file is the node's configuration.
func CheckInboxPlace(file, cluster, path string) error {
	_, on := mount.Nearest(path)
	if on.IsLocal() || message.ThisSystem.IsWindows() { // see checkPlace
		return nil
	}
	isStandard := file == service.Paths().ConfigFile
	isService := isStandard && Exists("/run/systemd/system")
	return &spool.RemedyError{
		Err:    fmt.Errorf("%w: the inbox %s is on %s, where files could be lost or duplicated after a crash", spool.ErrUnsafe, path, on.Name),
		Remedy: shareRemedy(localInbox(cluster, isStandard || service.IsAdmin()), path, isService),
	}
}

// localInbox proposes an inbox on a local file system. The default directory may itself be on the share.
func localInbox(cluster string, isForRoot bool) string {
	bases := []string{service.Paths().BaseDir}
	if home, err := os.UserHomeDir(); err == nil && !isForRoot {
		bases = slices.Insert(bases, 0, filepath.Join(home, "relay"))
	}
	for _, base := range bases {
		inbox := filepath.Join(base, "in", cluster)
		if _, on := mount.Nearest(inbox); on.IsLocal() {
			return inbox
		}
	}
	return filepath.Join("/var/spool/bucket-relay", cluster)
}

func shareRemedy(inbox, share string, isService bool) message.Text {
	command := message.Run("each", message.Path(inbox)).With("--out", message.Path(share)).With("--share")
	user := " as the node's user"
	if isService {
		command = command.With("--start").AsRoot()
		user = ""
	}
	return message.Format("use %s on a local file system as the inbox instead, and run %s%s to move its files to the share",
		inbox, command.With("--", message.Word("cat")).Mention(), user)
}

// The limits and defaults of a node on Windows follow. The code is portable, so that tests on Linux cover it.

// Feature is a part of the program that Windows lacks.
type Feature struct{ Name, Remedy string }

// The features that Windows lacks. The loader rejects their settings, and the command line their commands.
var (
	FeatureMember    = Feature{"a member", "run the members on Linux, and join this machine with a site's invitation"}
	FeatureOrdered   = Feature{"an ordered outbox", "turn ordered off, or send these files from a Linux machine"}
	FeatureProcessed = Feature{"an inbox with the option processed", "turn processed off, and keep an archive at the sender"}
	FeatureWorker    = Feature{"an inbox with the option worker", "turn worker off, or run this worker on a Linux machine"}
	FeatureBackup    = Feature{"backup", "make backups on a member, and replace a lost site with a new invitation"}
	FeatureGrant     = Feature{"grant", "use icacls, or the tab Security in the directory's properties"}
	FeatureUser      = Feature{"choosing a user", "omit the flag; the service runs as LocalSystem, and any other node as you"}
)

// RetainFeature returns the feature for a result of [RetainOption].
func RetainFeature(option string) Feature {
	if option == OptionWorker {
		return FeatureWorker
	}
	return FeatureProcessed
}

func (f Feature) reason() string { return f.Name + " is not supported on Windows" }

// Refusal returns the error for a use of the feature on Windows.
func (f Feature) Refusal() error { return errors.New(f.reason() + "; " + f.Remedy) }

// defaultKeep is how long an outbox on Windows archives its delivered files without the setting after. A fault that no test
// under Wine can find then does not destroy the only copy.
const defaultKeep = 7 * 24 * time.Hour

// defaultCopySettle is the default of settle for a copied directory on Windows. While the node has a file open, its program
// cannot open it exclusively, and many programs open a file again soon after they have closed it.
const defaultCopySettle = time.Minute

func (c Config) isOnWindows() bool { return c.source.system.IsWindows() }

// checkWindows rejects the settings that Windows lacks.
func (c Config) checkWindows(ps *Problems) {
	reject := func(isUsed bool, f Feature, path string) {
		if isUsed && c.isOnWindows() {
			ps.add(c.At(path), f.Remedy, "%s", f.reason())
		}
	}
	wasRead := c.File == "" || len(c.source.positions) > 0
	reject(wasRead && c.Kind() == KindMember, FeatureMember, "network")
	for i, u := range c.Uploaders {
		reject(u.Ordered, FeatureOrdered, fmt.Sprintf("uploaders[%d].ordered", i))
	}
	for i, col := range c.Collectors {
		reject(col.Worker, FeatureWorker, fmt.Sprintf("collectors[%d].worker", i))
		reject(col.HasOption(OptionProcessed), FeatureProcessed, fmt.Sprintf("collectors[%d].acknowledge", i))
	}
}

// withDefaultArchive gives an outbox on Windows an archive in the data directory, unless the outbox has another archive
// or "after: delete". path is the entry's path in the file.
func (c Config) withDefaultArchive(u Uploader, path string) Uploader {
	hasKeep := c.source.positions.given(path + ".after.keep")
	deletes := c.source.positions.given(path+".after") && !hasKeep
	if !c.isOnWindows() || u.Copy != "" || u.Archive != "" || deletes {
		return u
	}
	if !hasKeep {
		u.Keep = defaultKeep
	}
	return c.archivingInDataDir(u)
}

func (c Config) archivingInDataDir(u Uploader) Uploader {
	u.Archive = filepath.Join(c.DataDir, ArchivesDir, c.dirID(u.Spool))
	u.HasDefaultArchive = true
	return u
}

// ListedArchive returns Archive, or "" if the archive is a part of data_dir.
func (u Uploader) ListedArchive() string {
	if u.HasDefaultArchive {
		return ""
	}
	return u.Archive
}

// IsWindowsService reports whether a file is the configuration of the service on Windows.
func IsWindowsService(file string) bool {
	return service.IsBuiltIn && SamePath(absolute("", file), service.Paths().ConfigFile)
}

// SamePath reports whether two clean paths are equal. Windows ignores their case.
func SamePath(a, b string) bool {
	if message.ThisSystem.IsWindows() {
		return strings.EqualFold(a, b)
	}
	return a == b
}

// checkPlace rejects a directory on a file system that cannot keep the guarantees. For the service on Windows, it also
// rejects a directory that LocalSystem cannot see, or in which a file would take over the machine.
func (c Config) checkPlace(ps *Problems, u Directory) {
	if !c.isOnWindows() || u.hung {
		return
	}
	on, err := disk.FileSystemOf(NearestExisting(u.Path))
	if holdsState := u.Role != RoleCopy && u.Role != roleArchive; holdsState && err == nil && on.CheckSpool() != nil {
		ps.add(u.At, "use a directory on a local NTFS disk; --copy can read from any file system", "%s %s is on %s, which is not supported on Windows", u.Role, u.Path, on.Name)
		return
	}
	if !IsWindowsService(c.File) || u.Role == RoleDataDir {
		return
	}
	if on.Kind == disk.SMB && !strings.HasPrefix(u.Path, `\\`) {
		ps.add(u.At, `use \\SERVER\SHARE, and give this computer's account access to it`, "%s %s is on a mapped drive, which the service cannot see", u.Role, u.Path)
	}
	for _, dir := range []string{cmp.Or(os.Getenv("SystemRoot"), `C:\Windows`), filepath.Dir(c.File), filepath.Dir(service.Paths().Program)} {
		reserved := locate(Resolve(absolute("", dir)))
		if within(u, reserved) || u.contains(reserved) {
			ps.add(u.At, "use another directory", "%s %s overlaps %s, which belongs to Windows or to the service", u.Role, u.Path, dir)
			return
		}
	}
}
