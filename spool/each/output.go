package each

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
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
	dir         *disk.Tree // the outbox
	stageParent disk.Dir   // .each in the outbox
	stage       disk.Dir   // the directory of this journal in stageParent
	name        string     // the staged name without its suffix
	path        string     // the path of the input
	ordered     bool       // see Config.Ordered
	keepEmpty   bool       // publish the output even if it is empty
	lastChange  time.Time  // of stage, before this attempt; no earlier output was published after it
	part        disk.File
	bytes       int64
	failed      error // the error of a write
}

// openOut opens an outbox and the journal's staging directory in it.
func openOut(path string, id spool.SpoolID, open func(string) (disk.Dir, error)) (*output, error) {
	dir, err := open(path)
	if err != nil {
		return nil, err
	}
	o := &output{dir: disk.NewTree(dir)}
	if o.stageParent, err = durableSub(dir, stageDir); err == nil {
		o.stage, err = durableSub(o.stageParent, id.String())
	}
	if err != nil {
		return nil, errors.Join(err, o.close())
	}
	return o, nil
}

// durableSub opens a subdirectory, and durably creates it if it is missing.
func durableSub(d disk.Dir, name string) (disk.Dir, error) {
	sub, err := d.Sub(name, false)
	if !errors.Is(err, fs.ErrNotExist) {
		return sub, err
	}
	if sub, err = d.Sub(name, true); err != nil {
		return nil, err
	}
	if err := d.Sync(); err != nil {
		return nil, errors.Join(err, sub.Close(), d.RemoveSub(name)) // the next call creates and syncs it again
	}
	return sub, nil
}

// begin creates the file that an attempt writes to.
func (o *output) begin(t *input) (err error) {
	o.path, o.name = t.path, fmt.Sprintf("%d..%s", t.try, workName(t.path)) // no flat name has this form
	if fitsInEntry(t.path) {
		o.name = fmt.Sprintf("%d.%s", t.try, spool.FlatName(t.path))
	}
	if o.ordered {
		st, err := o.stage.Self()
		if err != nil {
			return err
		}
		o.lastChange = st.Changed()
	}
	if err := disk.RemoveIfExists(o.stage, o.name+partSuffix); err != nil {
		return err
	}
	o.part, err = o.stage.Create(o.name+partSuffix, 0o666) // the umask determines the permissions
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
	return errors.Join(err, o.stage.Remove(o.name+partSuffix))
}

// complete makes the output durable and renames it to .whole. From then on the input is done.
// It reports whether there is anything to publish. An empty output is dropped unless o.keepEmpty is set.
func (o *output) complete() (bool, error) {
	if o.bytes == 0 && !o.keepEmpty {
		return false, o.drop()
	}
	err := o.awaitClockTick()
	if err == nil {
		err = o.part.Sync()
	}
	if err == nil && !fitsInEntry(o.path) {
		err = disk.ReplaceFile(o.stage, o.name+pathSuffix, []byte(o.path), 0o640)
	}
	if err = errors.Join(err, o.part.Close()); err == nil {
		err = o.stage.Rename(o.name+partSuffix, o.stage, o.name+wholeSuffix)
	}
	o.part = nil
	if err == nil {
		err = o.stage.Sync()
	}
	if err != nil { // the command must run again: a second sync could succeed despite lost data
		return false, errors.Join(err, disk.RemoveIfExists(o.stage, o.name+partSuffix), disk.RemoveIfExists(o.stage, o.name+wholeSuffix))
	}
	return true, nil
}

// maxClockTick is the coarsest resolution of file times. It also ends the wait for a clock that was
// set back.
const maxClockTick = 2 * time.Second

// awaitClockTick waits until the file system's clock has passed the publication of the earlier
// outputs. An ordered outbox sorts the files that arrived while its node was stopped by their change
// times, so two outputs with one key must not have the same time.
func (o *output) awaitClockTick() error {
	for began := time.Now(); o.ordered && time.Since(began) < maxClockTick; time.Sleep(time.Millisecond) {
		if err := o.part.SetTimes(time.Now()); err != nil {
			return err
		}
		if st, err := o.part.Stat(); err != nil || st.Changed().After(o.lastChange) {
			return err
		}
	}
	return nil
}

// publish moves a complete output into the outbox and returns its name there. It may be called again
// after an error. The input must already be removed durably.
func (o *output) publish() (as string, err error) {
	err = renameFree(o.stage, o.name+wholeSuffix, o.dir, publicName(o.path, o.ordered), &as)
	if errors.Is(err, fs.ErrNotExist) { // an earlier call moved it
		err = nil
	}
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("cannot move the output for %q into %s: %w; give this user write access to the file's directory there",
			o.path, o.dir.Path(), fs.ErrPermission)
	}
	if err = errors.Join(err, o.dir.Sync()); err != nil || fitsInEntry(o.path) {
		return as, err
	}
	return as, disk.RemoveIfExists(o.stage, o.name+pathSuffix)
}

func (o *output) close() error {
	var errs []error
	if o.part != nil {
		errs = append(errs, o.drop())
	}
	for _, d := range []disk.Dir{o.stage, o.stageParent, o.dir} {
		if d != nil {
			errs = append(errs, d.Close())
		}
	}
	return errors.Join(errs...)
}

// recoverOut recovers the staged outputs in the previous process's outbox, and then records path as
// the current outbox.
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
	var whole, paths []string
	err = disk.Each(o.stage, func(e disk.Entry) error {
		if strings.HasSuffix(e.Name, partSuffix) {
			return o.stage.Remove(e.Name)
		}
		if strings.HasSuffix(e.Name, pathSuffix) {
			paths = append(paths, e.Name)
		}
		if name, ok := strings.CutSuffix(e.Name, wholeSuffix); ok {
			whole = append(whole, name)
		}
		return nil
	})
	if err == nil { // the changes of a killed process may not be durable yet
		err = errors.Join(o.dir.Sync(), o.stageParent.Sync(), o.stage.Sync())
	}
	for _, name := range whole {
		if err == nil {
			err = s.recoverWhole(o, name)
		}
	}
	for _, name := range paths {
		if err == nil {
			err = disk.RemoveIfExists(o.stage, name)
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
		text, err := disk.ReadSmall(o.stage, staged+pathSuffix, 1<<16)
		if err != nil {
			return err
		}
		if path = string(text); workName(path) != hash {
			return fmt.Errorf("%s/%s is damaged: it must contain the path under which to publish %s", o.stage.Path(), staged+pathSuffix, staged+wholeSuffix)
		}
	}
	d, err := s.attemptDir(n)
	if err != nil {
		return err
	}
	if err := newInput(d, path, n, 0).removeInputDurably(); err != nil {
		return err
	}
	o.name, o.path = staged, path
	_, err = o.publish()
	return err
}
