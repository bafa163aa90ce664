package each

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// Outputs are staged in <outbox>/.each/<ID of the journal>, under names with these suffixes.
const (
	stageDir    = ".each"
	partSuffix  = ".part"
	wholeSuffix = ".whole"
	pathSuffix  = ".path" // holds a path that is too long to be part of the staged name
)

// output is the standard output of one attempt on its way into the outbox. Each attempt opens the
// directories again, so it follows an outbox that was recreated.
type output struct {
	*sidecar.Outbox
	name       string    // the staged name without its suffix
	path       string    // the path of the input
	ordered    bool      // see Config.Ordered
	keepEmpty  bool      // publish the output even if it is empty
	lastChange time.Time // of Stage, before this attempt; no earlier output was published after it
	part       disk.File
	bytes      int64
	failed     error // the error of a write
	// whileInUse outlasts a program that has opened the part, so that the command need not run again.
	whileInUse func(func() error) error

	id          spool.TrackingID // of the input, if the output is followed until it leaves the outbox
	unprotected string           // why the output of a tracked input is not followed
	witnessMu   *sync.Mutex      // see store.witnessMu
}

// openOut opens an outbox and the journal's staging directory in it.
func openOut(path string, id spool.SpoolID, open func(string) (disk.Dir, error)) (*output, error) {
	out, err := sidecar.OpenOutbox(open, path, stageDir, id.String())
	if err != nil {
		return nil, err
	}
	return &output{Outbox: out}, nil
}

// reopen replaces the open directories, which stay unusable after their share has been mounted again.
func (o *output) reopen(id spool.SpoolID, open func(string) (disk.Dir, error)) {
	next, err := openOut(o.Root.Path(), id, open)
	if err != nil {
		return // the caller retries
	}
	_ = o.Close() // they have failed already
	o.Outbox = next.Outbox
	o.Root.MarkUnsynced(o.path)
}

// isOutbox reports whether a node may be using the directory as an outbox.
func (o *output) isOutbox() bool {
	_, err := o.Root.Stat(queuesPath)
	return !errors.Is(err, fs.ErrNotExist)
}

// begin creates the file that an attempt writes to. It returns spool.ErrName if the file system rejects the name.
func (o *output) begin(t *input) (err error) {
	o.path, o.name = t.path, fmt.Sprintf("%d..%s", t.try, workName(t.path)) // no flat name has this form
	if fitsInEntry(t.path) {
		o.name = fmt.Sprintf("%d.%s", t.try, spool.FlatName(t.path))
	}
	if o.ordered {
		st, err := o.Stage.Self()
		if err != nil {
			return err
		}
		o.lastChange = st.Changed()
	}
	err = disk.RemoveIfExists(o.Stage, o.name+partSuffix)
	if err == nil {
		o.part, err = o.Stage.Create(o.name+partSuffix, 0o666) // the umask determines the permissions
	}
	if disk.IsRejectedName(err) {
		return fmt.Errorf("%w: the file system of %s cannot store it; send the file under another name", spool.ErrName, o.Root.Path())
	}
	return err
}

// Write implements io.Writer. An error closes the command's output pipe.
func (o *output) Write(p []byte) (int, error) {
	n, err := o.part.Write(p)
	o.bytes += int64(n)
	o.failed = errors.Join(o.failed, err)
	return n, err
}

// drop discards the partial output.
func (o *output) drop() error {
	err := o.part.Close()
	o.part = nil
	return errors.Join(err, o.whileInUse(func() error { return o.Stage.Remove(o.name + partSuffix) }))
}

// isDropped reports whether the output is empty and will not be published.
func (o *output) isDropped() bool { return o.bytes == 0 && !o.keepEmpty }

// complete makes the output durable and renames it to .whole. From then on the input is done.
// It reports whether there is anything to publish. An empty output is dropped unless o.keepEmpty is set.
func (o *output) complete() (bool, error) {
	if o.isDropped() {
		return false, o.drop()
	}
	var err error
	if o.ordered { // two outputs with one key must not have the same change time
		err = sidecar.AwaitClockTick(o.part, time.Now(), o.lastChange)
	}
	if err == nil {
		err = o.part.Sync()
	}
	if err == nil && !fitsInEntry(o.path) {
		err = disk.ReplaceFile(o.Stage, o.name+pathSuffix, []byte(o.path), 0o640)
	}
	if err = errors.Join(err, o.part.Close()); err == nil {
		err = o.whileInUse(func() error { return o.Stage.Rename(o.name+partSuffix, o.Stage, o.name+wholeSuffix) })
	}
	o.part = nil
	if err == nil {
		err = o.link()
	}
	if err == nil {
		err = o.Stage.Sync()
	}
	if err != nil { // the command must run again: a second sync could succeed despite lost data
		return false, errors.Join(err, disk.RemoveIfExists(o.Stage, o.name+partSuffix), disk.RemoveIfExists(o.Stage, o.name+wholeSuffix))
	}
	return true, nil
}

// publish moves a complete output into the outbox and returns its name there. It may be called again
// after an error. The input must already be removed durably.
func (o *output) publish() (as string, err error) {
	as, err = o.move()
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("cannot move the output for %q into %s: %w; give this user write access to the file's directory there",
			o.path, o.Root.Path(), fs.ErrPermission)
	}
	if err = errors.Join(err, o.Root.Sync()); err != nil || fitsInEntry(o.path) {
		return as, err
	}
	return as, disk.RemoveIfExists(o.Stage, o.name+pathSuffix)
}

// move is the rename of publish. On NFS it consists of a link and an unlink, and move completes an interrupted pair.
func (o *output) move() (as string, err error) {
	staged := o.name + wholeSuffix
	isLinked, err := o.isLinkedInOutbox(staged)
	if errors.Is(err, fs.ErrNotExist) { // an earlier call moved it
		return "", nil
	}
	if err != nil {
		return "", err
	}
	if !isLinked {
		return sidecar.MoveFree(disk.WithLinkFallback(o.Stage), staged, o.Root, publicName(o.path, o.ordered), nil)
	}
	o.Root.MarkUnsynced(o.path)
	if err := o.Root.Sync(); err != nil {
		return "", err
	}
	return "", o.Stage.Remove(staged)
}

// isLinkedInOutbox reports whether a staged file has a name in the outbox or its queues. The link count alone proves
// nothing, because a backup may have linked the file.
func (o *output) isLinkedInOutbox(staged string) (bool, error) {
	stagedNames := uint64(1)
	if o.id != "" {
		stagedNames++ // see link
	}
	st, err := o.Stage.Stat(staged)
	if err != nil || st.Links <= stagedNames {
		return false, err
	}
	if disk.IsSameInode(o.Stage, staged, o.Root, publicName(o.path, o.ordered)) {
		return true, nil
	}
	return hasInode(context.Background(), o.Root, st.Ino)
}

func (o *output) close() error {
	if o.part != nil {
		return errors.Join(o.drop(), o.Close())
	}
	return o.Close()
}

// stagePath returns the path of the journal's staging directory in an outbox.
func (s *store) stagePath(outbox string) string {
	return filepath.Join(outbox, stageDir, s.id.String())
}

// hasStage reports whether the journal has a staging directory in an outbox. The first attempt reports an
// outbox that cannot be opened.
func (s *store) hasStage(outbox string, open func(string) (disk.Dir, error)) bool {
	if outbox == "" {
		return false
	}
	stage, err := open(s.stagePath(outbox))
	return err == nil && stage.Close() == nil
}

// recoverOut recovers the staged outputs in the previous process's outbox, and then records path as
// the current outbox. That outbox has staged outputs too if it is the previous one at a new path, or a copy of it.
func (s *store) recoverOut(path string, open func(string) (disk.Dir, error)) error {
	last, err := disk.ReadSmall(s.each, outFile, 1<<16)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if was := string(last); was != "" {
		if err := s.recoverOutputs(was, open); err != nil && (was == path || !errors.Is(err, fs.ErrNotExist)) {
			return spool.ErrorAt("outbox", was, err)
		}
	}
	if string(last) == path {
		return nil
	}
	if s.hasStage(path, open) {
		if err := s.recoverOutputs(path, open); err != nil {
			return spool.ErrorAt("outbox", path, err)
		}
	}
	return disk.ReplaceFile(s.each, outFile, []byte(path), 0o640)
}

// recoverOutputs publishes the complete outputs that are staged in an outbox, and removes the
// others.
func (s *store) recoverOutputs(path string, open func(string) (disk.Dir, error)) error {
	o, err := openOut(path, s.id, open)
	if err != nil {
		return err
	}
	if o.ordered, _, err = readOrder(s.each); err != nil {
		return errors.Join(err, o.close())
	}
	var whole, paths, links []string
	err = disk.Each(o.Stage, func(e disk.Entry) error {
		if strings.HasSuffix(e.Name, partSuffix) {
			return o.Stage.Remove(e.Name)
		}
		if strings.HasSuffix(e.Name, pathSuffix) {
			paths = append(paths, e.Name)
		}
		if strings.HasSuffix(e.Name, sentSuffix) {
			links = append(links, e.Name)
		}
		if name, ok := strings.CutSuffix(e.Name, wholeSuffix); ok {
			whole = append(whole, name)
		}
		return nil
	})
	if err == nil {
		err = o.SyncDirs()
	}
	for _, name := range whole {
		if err == nil {
			err = s.recoverWhole(o, name)
		}
	}
	for _, name := range links {
		if err == nil {
			err = s.removeStaleLink(o.Stage, name)
		}
	}
	for _, name := range paths {
		if err == nil {
			err = disk.RemoveIfExists(o.Stage, name)
		}
	}
	return errors.Join(err, o.close())
}

// recoverWhole removes the input of a complete output, if it still exists, and publishes the output.
func (s *store) recoverWhole(o *output, staged string) error {
	number, name, _ := strings.Cut(staged, ".")
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || name == "" {
		return nil // not written by this package
	}
	path, _ := spool.CutFlatName(name)
	if hash, ok := strings.CutPrefix(name, "."); ok && isWorkName(hash) {
		text, err := disk.ReadSmall(o.Stage, staged+pathSuffix, 1<<16)
		if err != nil {
			return err
		}
		if path = string(text); workName(path) != hash {
			return fmt.Errorf("%s/%s is damaged: it must contain the path under which to publish %s", o.Stage.Path(), staged+pathSuffix, staged+wholeSuffix)
		}
	}
	d, err := s.attemptDir(n)
	if err != nil {
		return err
	}
	t := s.newInput(d, path, n, 0)
	o.name, o.path = staged, path
	if err := s.recoverNote(t, o); err != nil {
		return err
	}
	if err := t.removeInputDurably(); err != nil {
		return err
	}
	_, err = o.publish()
	return err
}
