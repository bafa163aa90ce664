package each

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// syncAllResults is the number of results from which one sync of the file system replaces a sync of each.
const syncAllResults = 64

// errInvalidResult is returned when a command has left something that cannot be published.
var errInvalidResult = errors.New("cannot be published")

func invalidResult(result, problem, remedy string) error {
	return fmt.Errorf("the result %q %w, because it %s; %s", result, errInvalidResult, problem, remedy)
}

// resultVisitor has the functions that results.walk calls. Either may be nil.
type resultVisitor struct {
	file func(dir disk.Dir, name, result string) error // for each non-directory; result is its path among the results
	dir  func(dir disk.Dir) error                      // for each directory, after its entries
}

// walk visits the incomplete results. It follows no symbolic link.
func (r *results) walk(v resultVisitor) error {
	return r.walkDir(r.stage(), r.output.names.part, "", v)
}

func (r *results) walkDir(parent disk.Dir, name, prefix string, v resultVisitor) error {
	st, err := parent.Stat(name)
	if err != nil {
		return err
	}
	if !st.Mode.IsDir() {
		return invalidResult("$RELAY_RESULTS/"+prefix, "is no longer a directory", "make the command write into it")
	}
	makeWritable(filepath.Join(parent.Path(), name), st.Mode) // an archive may have read-only directories
	return withSub(parent, name, func(dir disk.Dir) error {
		err := disk.Each(dir, func(e disk.Entry) error { return r.walkEntry(dir, e, prefix+e.Name, v) })
		if err != nil || v.dir == nil {
			return err
		}
		return v.dir(dir)
	})
}

func (r *results) walkEntry(dir disk.Dir, e disk.Entry, result string, v resultVisitor) error {
	if target := r.targetOf(result); spool.Depth(target) > spool.MaxDepth || len(target) > spool.MaxPathBytes {
		problem := fmt.Sprintf("has a path of more than %d directories or %d bytes", spool.MaxDepth, spool.MaxPathBytes)
		return invalidResult(e.Name, problem, "make the command pack such files into an archive")
	}
	if e.Type.IsDir() {
		return r.walkDir(dir, e.Name, result+"/", v)
	}
	if v.file == nil {
		return nil
	}
	return v.file(dir, e.Name, result)
}

func (r *results) inspect() (isEmpty bool, err error) {
	if _, err := r.stage().Stat(r.output.names.part); errors.Is(err, fs.ErrNotExist) { // the command has removed it
		return true, nil
	}
	on, err := r.stage().FileSystem()
	if err != nil {
		return false, err
	}
	inspectFile := func(dir disk.Dir, name, result string) error {
		err := r.inspectFile(dir, name, result, on.IsLocal())
		if errors.Is(err, fs.ErrPermission) {
			return invalidResult(result, "is not accessible", "let the user of `each` own the command's results")
		}
		return err
	}
	err = r.output.whileInUse(func() error {
		r.files = 0
		return r.walk(resultVisitor{file: inspectFile})
	})
	return r.files == 0, err
}

// inspectFile verifies that an entry can be published, and makes it a file that the runner may tag.
func (r *results) inspectFile(dir disk.Dir, name, result string, seesWriters bool) error {
	r.files++
	if r.files > r.limit {
		return fmt.Errorf("the results %w, because there are more than %d; make the command pack them into an archive, or split the input", errInvalidResult, r.limit)
	}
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
	if seesWriters {
		if hasWriter, _ := f.Writer(); hasWriter { // without leases, only the command's open output reveals a writer
			return invalidResult(result, "is still open for writing", "make the command wait for the processes that it starts")
		}
	}
	if st.Links > 1 {
		return r.replaceWithCopy(f, dir, name)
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
		return errors.Join(err, r.stage().Remove(copyName))
	}
	return r.stage().Rename(copyName, dir, name)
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
	identity := result
	if rest, isNamedAfterInput := strings.CutPrefix(result, r.baseName()); isNamedAfterInput {
		identity = "\x00" + rest
	}
	if err := r.output.setTag(f, in, spool.OnwardSeed(in.tag).OfResult(identity)); err != nil {
		return err
	}
	return r.output.awaitTurn(f, f.Opened().MTime)
}

// sync makes the results and their directories durable.
func (r *results) sync() error {
	if r.files >= syncAllResults {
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
