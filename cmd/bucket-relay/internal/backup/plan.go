package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// plan is what a restore writes on this machine. A dry run only makes the plan.
type plan struct {
	entries   []Entry           // in the order of writing
	replaced  map[string]string // the name under which a replaced file is kept, by path
	discarded []string          // files of a waiting member, in the order of removal
	result    Result
}

// planner compares an archive with this machine.
type planner struct {
	Archive
	plan
	force    bool
	problems []string
	trial    trial
}

// plan finds the entries to write, or all problems. It leaves the machine as it is.
func (a Archive) plan(o Options) (_ plan, err error) {
	p := planner{Archive: a, force: o.Force}
	p.replaced = map[string]string{}
	p.result = Result{Written: []string{}, Created: []string{}, Backups: []string{}}
	defer func() { err = errors.Join(err, p.trial.remove()) }()
	p.checkOccupant()
	if len(p.problems) > 0 {
		return plan{}, p.err()
	}
	records, recordsErr := a.records()
	state, err := a.nodeState(o)
	state = append(records, state...) // the identity stays last
	if err := errors.Join(recordsErr, err); err != nil {
		p.reject("cannot prepare the node's state: %v", err)
	}
	for _, e := range a.Entries {
		isReplacedByState := slices.ContainsFunc(state, func(s Entry) bool { return s.Path == e.Path })
		if !isReplacedByState && !isVolumeInternal(e.Path) {
			p.add(e)
		}
	}
	for _, e := range state { // replaces whatever an interrupted restore has left
		p.rejectAll(p.trial.write(e))
		p.entries = append(p.entries, e)
	}
	if err := p.err(); err != nil {
		return plan{}, err
	}
	return p.plan, nil
}

// add decides how to restore an entry.
func (p *planner) add(e Entry) {
	if isMounted, _ := mount.IsPoint(e.Path); e.Mount && !p.force && !isMounted {
		p.reject("%s was a separate file system; mount it, or add --force", e.Path)
	}
	present, err := readEntry(e.Path, e.Kind)
	if slices.Contains(p.discarded, e.Path) {
		err = fs.ErrNotExist
	}
	isMissing := errors.Is(err, fs.ErrNotExist)
	hasContent := err == nil && bytes.Equal(present.content, e.content)
	isState := e.Path == p.DataDir || isBelow(e.Path, p.DataDir)
	switch {
	case safepath.IsRejectedLink(err) && p.isOnlyPassed(e): // the entries below it decide
	case err != nil && !isMissing:
		p.reject("%v", err)
	case e.Kind == KindParent && !isMissing && !lacksPassage(present, e):
	case !isState && IsReadOnly(e.Path):
		p.addReadOnly(e, hasContent)
	case hasContent:
		p.addPresent(e, present)
	default:
		p.rejectAll(p.trial.write(e))
		p.entries = append(p.entries, e)
		if !isMissing || !isBelow(e.Path, p.DataDir) {
			p.listChange(e, present)
		}
	}
}

// isOnlyPassed reports whether an entry is a parent that leads to other entries.
func (p *planner) isOnlyPassed(e Entry) bool {
	isChild := func(other Entry) bool { return filepath.Dir(other.Path) == e.Path }
	return e.Kind == KindParent && slices.ContainsFunc(p.Entries, isChild)
}

// lacksPassage reports whether an existing parent needs the saved permissions. It keeps its own, unless it has the same
// owner and lacks the ACL that let other users pass through it.
func lacksPassage(present, saved Entry) bool {
	return saved.hasACL() && !present.hasACL() && present.User.Name == saved.User.Name
}

func (p *planner) addReadOnly(e Entry, hasContent bool) {
	switch {
	case hasContent:
		p.result.Kept = append(p.result.Kept, e.Path)
	case p.force:
		p.result.Skipped = append(p.result.Skipped, e.Path)
	case e.Kind == KindFile:
		p.reject("%s is read-only and differs from the backup; put %s from the archive there, or add --force to skip it", e.Path, e.archiveName())
	default:
		p.reject("%s is missing, and its place is read-only; mount a directory there, or add --force to skip it", e.Path)
	}
}

// addPresent adds an entry that needs only its permissions. A user other than root cannot set the permissions of another user's
// path, and keeps the path if it can use it. A container gets its volumes that way.
func (p *planner) addPresent(e, present Entry) {
	causes := p.trial.write(e)
	isForeign := runtime.GOOS == "linux" && os.Geteuid() > 0 && present.User.ID != os.Geteuid()
	if len(causes) == 0 && (e.Kind == KindFile || !isForeign) {
		p.entries = append(p.entries, e)
		return
	}
	isUsable := e.Kind == KindFile || present.equal(e.Permissions) || p.trial.canCreateIn(e.Path)
	switch {
	case os.Geteuid() > 0 && isUsable:
		p.result.Kept = append(p.result.Kept, e.Path)
	case len(causes) == 0:
		p.reject("only root can change %s; run the command with sudo", e.Path)
	default:
		p.rejectAll(causes)
	}
}

// listChange records an entry that is missing or has other content.
func (p *planner) listChange(e, present Entry) {
	switch {
	case e.Kind != KindFile:
		p.result.Created = append(p.result.Created, e.Path)
	case setup.HasOnlyComments(string(present.content)): // missing, or the package's sample
		p.result.Written = append(p.result.Written, e.Path)
	case !p.force:
		p.reject("%s exists with other content; add --force to replace it and keep a copy", e.Path)
	default:
		p.replaced[e.Path] = p.backupName(e.Path)
		p.result.Written = append(p.result.Written, e.Path)
		p.result.Backups = append(p.result.Backups, p.replaced[e.Path])
	}
}

// backupName returns the first of PATH.bak, PATH.bak2 and so on that neither the machine nor the archive has.
func (p *planner) backupName(path string) string {
	name := path + ".bak"
	for n := 2; exists(name) || p.entry(name).Path != ""; n++ {
		name = fmt.Sprintf("%s.bak%d", path, n)
	}
	return name
}

func (p *planner) reject(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(p.problems, text) {
		p.problems = append(p.problems, text)
	}
}

func (p *planner) rejectAll(causes []error) {
	for _, cause := range causes {
		p.reject("%v", cause)
	}
}

func (p *planner) err() error {
	if len(p.problems) == 0 {
		return nil
	}
	return fmt.Errorf("%w:\n  %s", ErrCannotRestore, strings.Join(p.problems, "\n  "))
}

// IsReadOnly reports whether a mount prevents even root from replacing or creating a path.
func IsReadOnly(path string) bool { return mount.IsReadOnly(nearestExisting(path)) }

// nearestExisting returns a path if it exists, and otherwise its nearest ancestor that does.
func nearestExisting(path string) (found string) {
	for found = range ancestors(path) {
		if exists(found) {
			break
		}
	}
	return found
}

// isVolumeInternal reports whether a path is in one of the directories, such as ..data, in which Kubernetes keeps the
// versions of a ConfigMap or Secret. Their names differ in each pod.
func isVolumeInternal(path string) bool { return strings.Contains(filepath.ToSlash(path), "/..") }

// waitingState lists the files of a member that has only waited for its network. They describe a node that no other node
// knows, so a restore discards them. The identity is first, so that it never stands beside restored state.
var waitingState = []string{
	datadir.IdentityFile, datadir.CollectorsFile, datadir.LedgersFile, datadir.InboxesFile, datadir.DirectoriesFile,
	datadir.SitesFile, datadir.AddressesFile, datadir.NodeNamesFile, datadir.ListedCollectorsFile, datadir.FormerCollectorsFile,
	"notified.json", // of package notify
}

// checkOccupant rejects a data directory whose node runs or has a network. It plans to discard the state of any other node.
func (p *planner) checkOccupant() {
	in := func(name string) string { return filepath.Join(p.DataDir, name) }
	if !exists(in(datadir.IdentityFile)) && !exists(in(datadir.LockFile)) {
		return
	}
	id, err := datadir.ReadIdentity(in(datadir.IdentityFile))
	isUnreadable := err != nil && !errors.Is(err, fs.ErrNotExist)
	if isUnreadable || id.NetworkID != "" || exists(in(datadir.TableFile)) || exists(in(datadir.ClientFile)) {
		p.reject("%s already holds a node; stop that node and move the directory away", p.DataDir)
		return
	}
	if err := checkUnlocked(in(datadir.LockFile)); err != nil {
		p.reject("%s: %v; stop that node", p.DataDir, err)
	}
	for _, name := range waitingState {
		if exists(in(name)) {
			p.discarded = append(p.discarded, in(name))
		}
	}
}

// checkUnlocked returns an error if a node holds the lock file. It does not create the file.
func checkUnlocked(path string) error {
	if !exists(path) {
		return nil
	}
	lock, err := datadir.Lock(path)
	if err != nil {
		return err
	}
	return datadir.Unlock(lock)
}
