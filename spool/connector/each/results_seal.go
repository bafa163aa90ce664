package each

import (
	"errors"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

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
