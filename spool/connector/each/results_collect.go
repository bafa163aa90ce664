package each

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// A successful command may leave a process whose working directory is among the results, and that process would follow
// a rename of the directory. The runner therefore moves each file into new directories before it checks the file, and
// removes the command's directories. No process of the command can then add a result, or open one.

const (
	waitRemedy  = "make the command wait for the processes that it starts"
	ownerRemedy = "let the user of `each` own the command's files and directories, for example with `docker run --user`"
)

var (
	// errInvalidResult is returned when a command has left something that cannot be published.
	errInvalidResult = errors.New("cannot be published")
	// errTooManyResults is an errInvalidResult that every further attempt would repeat at great cost.
	errTooManyResults = fmt.Errorf("the results %w", errInvalidResult)
)

func invalidResult(result, problem, remedy string) error {
	return fmt.Errorf("the result %q %w, because it %s; %s", result, errInvalidResult, problem, remedy)
}

// blameCommand returns errInvalidResult if the command has caused an error in collecting a result, and otherwise err.
func blameCommand(result string, err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return invalidResult(result, "is not accessible, or is in a directory that is not writable", ownerRemedy)
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrExist): // the second is for a directory that is not empty
		return invalidResult(result, "has changed after the command exited", waitRemedy)
	}
	return err
}

func (r *results) inspect() (isEmpty bool, err error) {
	names := r.output.names
	if _, err := r.stage().Stat(names.job); errors.Is(err, fs.ErrNotExist) { // the command has removed it
		return true, nil
	}
	on, err := r.stage().FileSystem()
	if err != nil {
		return false, err
	}
	to, err := r.stage().Sub(names.part, true)
	if err != nil {
		return false, err
	}
	c := collector{results: r, seesWriters: on.IsLocal()}
	collectErr := c.collectDir(r.stage(), names.job, to, "")
	return r.collected.files == 0, errors.Join(collectErr, to.Close())
}

// addEmptyVersion gives the run of an empty copied file one empty result with the input's name, and reports whether it has
// done so. Only a run with a result reaches an inbox, and replaces the results of the earlier version.
func (r *results) addEmptyVersion() (isAdded bool, _ error) {
	name := r.baseName() + path.Ext(r.output.targetPath())
	target := r.targetOf(name)
	isSent := r.output.statement.covers(target) && r.output.checkIsSent(name, target) == nil
	if !r.output.statement.run.IsCopied || !isSent {
		return false, nil
	}
	dir, err := r.stage().Sub(r.output.names.part, true)
	if err != nil {
		return false, err
	}
	defer func() { _ = dir.Close() }() // seal makes the directory durable
	f, err := dir.Create(name, 0o666)
	if err != nil {
		return false, blameCommand(name, err)
	}
	r.collected.add(target, target)
	r.output.statement.add(target)
	return true, f.Close()
}

// collector moves the results out of the command's directory, and checks them.
type collector struct {
	results     *results
	seesWriters bool // the file system reveals that a file is open for writing
}

// collectDir moves the entries of parent/name into the directory to, and removes parent/name. It follows no symbolic link.
func (c collector) collectDir(parent disk.Dir, name string, to disk.Dir, prefix string) error {
	shown := "$RELAY_RESULTS/" + prefix
	st, err := parent.Stat(name)
	if err != nil {
		return blameCommand(shown, err)
	}
	if !st.Mode.IsDir() {
		return invalidResult(shown, "is no longer a directory", "make the command write into it")
	}
	makeWritable(filepath.Join(parent.Path(), name), st.Mode) // an archive may have read-only directories
	err = withSub(parent, name, func(from disk.Dir) error {
		return disk.Each(from, func(e disk.Entry) error { return c.collectEntry(from, e, to, prefix+e.Name) })
	})
	if err != nil {
		return blameCommand(shown, err)
	}
	return blameCommand(shown, c.results.output.whileInUse(func() error { return parent.RemoveSub(name) }))
}

func (c collector) collectEntry(from disk.Dir, e disk.Entry, to disk.Dir, result string) error {
	if target := c.results.targetOf(result); spool.Depth(target) > spool.MaxDepth || len(target) > spool.MaxPathBytes {
		problem := fmt.Sprintf("has a path of more than %d directories or %d bytes", spool.MaxDepth, spool.MaxPathBytes)
		return invalidResult(e.Name, problem, "make the command pack such files into an archive")
	}
	if !e.Type.IsDir() {
		return blameCommand(result, c.collectFile(from, e.Name, to, result))
	}
	sub, err := to.Sub(e.Name, true)
	if err != nil {
		return err
	}
	collectErr := c.collectDir(from, e.Name, sub, result+"/")
	return errors.Join(collectErr, sub.Close())
}

func (c collector) collectFile(from disk.Dir, name string, to disk.Dir, result string) error {
	r := c.results
	target := r.targetOf(result)
	r.collected.add(target, target)
	r.output.statement.add(target)
	if r.collected.files > r.limit {
		return fmt.Errorf("%w, because there are more than %d; make the command pack them into an archive, or split the input", errTooManyResults, r.limit)
	}
	if err := r.output.whileInUse(func() error { return from.Rename(name, to, name) }); err != nil {
		return err
	}
	return r.output.whileInUse(func() error { return c.inspectFile(to, name, result) })
}

// inspectFile verifies that an entry can be published, and makes it a file that the runner may tag.
func (c collector) inspectFile(dir disk.Dir, name, result string) error {
	st, err := dir.Stat(name)
	if err != nil {
		return err
	}
	if !st.Mode.IsRegular() {
		return invalidResult(result, disk.DescribeType(st.Mode), "make the command leave only regular files")
	}
	if spool.IsReserved(result) { // an archive could otherwise put files into the queues of the outbox
		return invalidResult(result, "has a name that bucket-relay reserves for its own files", "make the command leave it out")
	}
	if err := c.results.output.checkIsSent(result, c.results.targetOf(result)); err != nil {
		return err
	}
	if st.Links == 1 && st.Mode&0o600 != 0o600 { // a tag needs write permission
		if err := safepath.Chmod(filepath.Join(dir.Path(), name), st.Mode.Perm()|0o600); err != nil {
			return err
		}
	}
	f, err := dir.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // opened for reading
	if c.seesWriters {
		if hasWriter, _ := f.Writer(); hasWriter { // without leases, only the command's open output reveals a writer
			return invalidResult(result, "is still open for writing", waitRemedy)
		}
	}
	if st.Links > 1 {
		return c.results.replaceWithCopy(f, dir, name)
	}
	return nil
}

// replaceWithCopy separates a result from its other hard links. It would otherwise share its tag and content with
// another file, and would never seem to have left the outbox.
func (r *results) replaceWithCopy(from disk.File, dir disk.Dir, name string) error {
	copyName := r.output.names.part + partSuffix // recovery removes it
	if err := disk.RemoveIfExists(r.stage(), copyName); err != nil {
		return err
	}
	to, err := r.stage().Create(copyName, from.Opened().Mode.Perm()|0o600)
	if err != nil {
		return err
	}
	_, copyErr := io.Copy(to, from)
	if err := errors.Join(copyErr, to.SetTimes(from.Opened().MTime), to.Close()); err != nil {
		lackedSpace := lacksSpace(r.stage())
		removeErr := r.stage().Remove(copyName)
		if lackedSpace && !lacksSpace(r.stage()) {
			err = fillsDisk(r.output.outbox.Root.Path())
		}
		return errors.Join(err, removeErr)
	}
	return r.stage().Rename(copyName, dir, name)
}

// syncAllResults is the number of results from which one sync of the file system replaces a sync of each.
const syncAllResults = 64

// resultVisitor has the functions that walkResults calls.
type resultVisitor struct {
	file func(dir disk.Dir, name, result string) error // for each non-directory; result is its path among the results
	dir  func(dir disk.Dir) error                      // for each directory, after its entries; may be nil
}

// walk visits the collected results.
func (r *results) walk(v resultVisitor) error {
	return walkResults(r.stage(), r.output.names.part, "", v)
}

// walkResults visits the results below parent/name. It follows no symbolic link.
func walkResults(parent disk.Dir, name, prefix string, v resultVisitor) error {
	return withSub(parent, name, func(dir disk.Dir) error {
		err := disk.Each(dir, func(e disk.Entry) error {
			if e.Type.IsDir() {
				return walkResults(dir, e.Name, prefix+e.Name+"/", v)
			}
			return v.file(dir, e.Name, prefix+e.Name)
		})
		if err != nil || v.dir == nil {
			return err
		}
		return v.dir(dir)
	})
}

func (r *results) seal(in *input) error {
	links := furtherLinks{stage: r.stage()}
	mark := func(dir disk.Dir, name, result string) error {
		if err := r.withFile(dir, name, func(f disk.File) error { return r.mark(f, in, result) }); err != nil {
			return err
		}
		id := r.output.followedID
		switch {
		case id == "":
			return nil
		case r.isLinked:
			return links.add(id, dir, name)
		}
		r.isLinked = true
		return r.output.linkFirst(dir, name)
	}
	markErr := r.walk(resultVisitor{file: mark})
	if markErr != nil {
		return errors.Join(markErr, links.close())
	}
	syncErr := r.sync()
	if err := errors.Join(syncErr, links.close()); err != nil || !r.isLinked {
		return err
	}
	return r.stage().Sync()
}

// mark gives a result its tag and, for an ordered outbox, its change time.
func (r *results) mark(f disk.File, in *input, result string) error {
	// The inbox may have added ~2 to the input's name at only one of two workers. Their results get the same ids.
	identity := r.output.statement.intended(result)
	if rest, isNamedAfterInput := strings.CutPrefix(identity, r.baseName()); isNamedAfterInput {
		identity = "\x00" + rest
	}
	if err := r.output.setTag(f, in, spool.OnwardSeed(in.tag).OfResult(identity), r.targetOf(result)); err != nil {
		return err
	}
	return blameCommand(result, r.output.awaitTurn(f, f.Opened().MTime)) // only the owner of a file may set its times
}

// sync makes the results and their directories durable.
func (r *results) sync() error {
	if r.collected.files >= syncAllResults {
		// The staging directory was opened before the command started, so the call reports any write that has failed since.
		if err := r.stage().SyncAll(); !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	syncFile := func(dir disk.Dir, name, _ string) error { return r.withFile(dir, name, disk.File.Sync) }
	return r.walk(resultVisitor{file: syncFile, dir: disk.Dir.Sync})
}

// withFile calls do with an open result.
func (r *results) withFile(dir disk.Dir, name string, do func(disk.File) error) error {
	open := dir.Open
	if disk.HasWindowsRules(dir) { // Windows syncs only a file that is open for writing
		open = dir.Append
	}
	var f disk.File
	err := r.output.whileInUse(func() (err error) {
		f, err = open(name)
		return err
	})
	if err != nil {
		return err
	}
	doErr := do(f)
	return errors.Join(doErr, f.Close())
}
