package each

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A command may run several times for one input, but its output must reach the outbox only once. The output is
// therefore written in the staging directory, where the node does not look. Its name there says what a crash means.
// For the first attempt on the input a.csv:
//
//	step       the output is then                    after a crash, the next start
//	create     <outbox>/.each/<uuid>/1.a.csv.part    deletes the output, and runs the command again
//	complete   <outbox>/.each/<uuid>/1.a.csv.whole   removes the input, and publishes the output
//	publish    <outbox>/a.csv                        finds neither the input nor a staged output
//
// The input is removed between complete and publish. If it were removed earlier, a crash could lose both files. If it
// were removed later, a crash could leave an input without a staged output, and the command would run again.
// runner.publishOutput takes these steps, and staging.go has the part of the next start.
//
// A directory of results takes the same steps under other names, and publish empties it file by file.

// output is what one attempt has written, on its way into the outbox. The attempt's goroutine owns it.
type output struct {
	// outbox is opened again for each attempt, in case it was recreated. Its Root is the outbox itself, and its Stage
	// is the staging directory.
	outbox    *connector.Outbox
	inputPath string // the path that the input had in the inbox
	ordered   bool   // see Config.Ordered
	content   content
	names     stagedNames
	published publication // grows with each call of publish

	// These fields concern an incomplete output. Recovery starts from a complete one, and does not set them.
	statement  statement
	isComplete bool
	selection  *intake.Selection // see Config.OutSelection
	tagErr     error             // why the output of an untracked input lacks its tag
	// earlierOutputsAt is a time by which all earlier outputs had been published. It is set only if ordered is.
	earlierOutputsAt time.Time
	// keptTime is the modification time that the input had before the command. It is zero without Config.KeepTime.
	keptTime time.Time
	// whileInUse repeats an operation for as long as another program, such as a virus scanner, holds the file open.
	whileInUse     func(func() error) error
	retryUntilDone func(func() error) bool

	// These fields concern only the output of a tracked input; see link.go.
	followedID  spool.TrackingID // the input's tracking id if the output is followed, and otherwise ""
	unprotected string           // why the output is not followed, or ""
	witnessMu   *sync.Mutex      // see store.witnessMu
}

// content is the part of an output that differs between a [stream] and [results]. The methods are in the order of
// their use.
type content interface {
	// create creates the empty, incomplete output.
	create() error
	// inspect examines the output of a successful command. It returns errInvalidResult if the command is at fault.
	inspect() (isEmpty bool, err error)
	// seal tags the incomplete output, and makes it durable.
	seal(in *input) error
	// link creates the output links that seal has not created. Recovery calls it too.
	link() error
	// revoke undoes the rename to the complete name, if that has taken place. It may be called again after an error.
	revoke() error
	// tag returns the tag of a complete output.
	tag() (string, error)
	// moveIntoOutbox durably publishes what is left of a complete output.
	moveIntoOutbox() error
	// discard removes an incomplete output.
	discard() error
}

// createOutput opens the outbox, and creates the empty output of an attempt. The caller must close the output.
// createOutput returns spool.ErrName if the file system rejects the name.
func (r *runner) createOutput(in *input) (*output, error) {
	outbox, err := openOutbox(r.cfg.Out, r.store.id, r.cfg.seams.open)
	if err != nil {
		return nil, err
	}
	out := &output{
		outbox:     outbox,
		inputPath:  in.path,
		ordered:    r.cfg.Ordered,
		selection:  r.cfg.OutSelection,
		whileInUse: r.whileInUse,
		witnessMu:  &r.store.witnessMu,
	}
	out.statement = newStatement(in.tag, out.targetPath())
	out.statement.isSplit = !out.isInNodeOutbox()
	out.retryUntilDone = func(do func() error) bool { return retryOnOutbox(r, out, do) }
	if r.cfg.HasResults {
		out.content = &results{
			output:     out,
			limit:      r.cfg.seams.maxResults,
			incomplete: incompleteResults{stage: outbox.Stage, journal: r.store.each, reportError: r.reportError},
			fullDisk:   &r.store.fullDisk,
		}
		out.names = resultsNames(in.try, in.path)
	} else {
		out.content = &stream{output: out}
		out.names = streamNames(stemOf(in.try, in.path))
	}
	if r.cfg.KeepTime {
		st, err := in.dir.Stat(in.name)
		if err != nil {
			return nil, errors.Join(err, outbox.Close())
		}
		out.keptTime = st.MTime
	}
	if err := out.create(); err != nil {
		return nil, errors.Join(err, outbox.Close())
	}
	return out, nil
}

// publishOutput takes steps 4 to 6 of an attempt whose command has succeeded. An error means that the output is not
// published, and that the command must run again.
func (r *runner) publishOutput(in *input, out *output) error {
	if err := out.complete(in); err != nil {
		return err
	}
	if out.tagErr != nil && (spool.PossibleDuplicate(in.tag) || out.isInNodeOutbox()) {
		r.reportError(fmt.Errorf("the output for %q lacks the tag that names its run and marks a possible duplicate: %w", in.path, out.tagErr))
	}

	// The input is done now, and its command never runs again. No later step may fail the attempt, so each is retried
	// until it succeeds. If the runner stops first, the next start takes the remaining steps.
	in.successNote = out.note()
	if !r.removeInputOfOutput(in) {
		return nil
	}
	retryOnOutbox(r, out, out.publish)
	if in.trackingID() != "" {
		r.chain.follow(out)
	}
	return nil
}

// removeInputOfOutput takes step 5. It returns false if the runner stops first.
func (r *runner) removeInputOfOutput(in *input) bool {
	in.closeOriginal()
	if !r.retryUntilDone(func() error { return r.store.recordSuccess(in) }) {
		return false
	}
	return r.retryUntilDone(in.removeInputDurably)
}

// retryOnOutbox is like runner.retryUntilDone for an operation on an output, whose share may be mounted again meanwhile.
func retryOnOutbox(r *runner, out *output, do func() error) bool {
	return r.retryUntilDone(func() error {
		err := do()
		if mount.IsUnreachable(err) && r.store.hasStage(r.cfg.Out, r.cfg.seams.open) {
			out.reopen(r.store.id, r.cfg.seams.open)
		}
		return err
	})
}

// targetPath is the input's path without the number of an ordered inbox. A stream gets that path in the outbox, unless
// another file has it.
func (o *output) targetPath() string { return publicName(o.inputPath, o.ordered) }

func (o *output) create() error {
	if o.ordered {
		// Publishing an output changes the staging directory. So does creating one, so the time is read first.
		st, err := o.outbox.Stage.Self()
		if err != nil {
			return err
		}
		o.earlierOutputsAt = st.Changed()
	}
	return o.nameError(o.content.create())
}

// nameError returns spool.ErrName if err means that the file system rejects the input's name, and otherwise err.
func (o *output) nameError(err error) error {
	if disk.IsRejectedName(err) {
		return fmt.Errorf("%w: the file system of %s cannot store it; send the file under another name", spool.ErrName, o.outbox.Root.Path())
	}
	return err
}

// checkIsSent returns errInvalidResult if the outbox would not send a result at the path target.
func (o *output) checkIsSent(result, target string) error {
	if o.selection == nil {
		return nil
	}
	verdict := o.selection.Judge(intake.Entry{Name: target, IsRenamedIn: true})
	if verdict.Decision == intake.Send {
		return nil
	}
	problem := verdict.Reason.Text
	if verdict.Reason.Rejected { // the text is an error message
		problem = "has a name that no outbox sends (" + problem + ")"
	}
	return invalidResult(result, problem, "make the command rename it or leave it out, or pack the results into an archive")
}

// complete durably gives the output its complete name. From then on the input is done.
//
// After an error, the command must run again. Retrying is not safe, because a second sync can succeed although the
// first has lost data.
func (o *output) complete(in *input) error {
	if err := o.prepareLinks(in); err != nil {
		return err
	}
	if err := o.content.seal(in); err != nil {
		return err
	}
	if !fitsInEntry(o.inputPath) { // otherwise the complete name contains the path
		if err := disk.ReplaceFile(o.outbox.Stage, o.names.path, []byte(o.inputPath), 0o640); err != nil {
			return err
		}
	}
	if err := o.renameToWhole(); err != nil {
		// The command must not run again beside an output with a complete name. If the runner stops before the
		// revocation succeeds, the next start decides by the name that it finds.
		isRevoked := o.retryUntilDone(o.content.revoke)
		o.isComplete = !isRevoked
		return o.nameError(err)
	}
	o.isComplete = true
	return nil
}

func (o *output) renameToWhole() error {
	stage := o.outbox.Stage
	if err := o.whileInUse(func() error { return stage.Rename(o.names.part, stage, o.names.whole) }); err != nil {
		return err
	}
	if err := o.content.link(); err != nil {
		return err
	}
	return stage.Sync()
}

// awaitTurn lets a file get a later change time than the earlier outputs, because an ordered outbox may sort files by
// that time. It sets the file's modification time, for which the input's replaces mtime with Config.KeepTime.
func (o *output) awaitTurn(f disk.File, mtime time.Time) error {
	keepsTime := !o.keptTime.IsZero()
	if keepsTime {
		mtime = o.keptTime
	}
	switch {
	case o.ordered:
		return connector.AwaitClockTick(f, mtime, o.earlierOutputsAt)
	case keepsTime:
		return f.SetTimes(mtime)
	}
	return nil
}

// publish durably moves a complete output into the outbox. The input must already be removed durably. publish may be
// called again after an error or a crash.
func (o *output) publish() error {
	err := o.content.moveIntoOutbox()
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("cannot move the output for %q into %s: %w; give this user write access to the file's directory there",
			o.inputPath, o.outbox.Root.Path(), fs.ErrPermission)
	}
	if err != nil || fitsInEntry(o.inputPath) {
		return err
	}
	if err := o.outbox.Stage.Sync(); err != nil { // a directory of results must not return without its path
		return err
	}
	return disk.RemoveIfExists(o.outbox.Stage, o.names.path)
}

// move moves a staged file to a path in the outbox without replacing another file. The next sync of the outbox makes
// that durable. It does nothing if the staged file is gone.
//
// The move is normally one rename. NFS has no rename that refuses to replace, so there the move is a hard link followed
// by the removal of the staged name. An earlier call may have stopped between the two.
func (o *output) move(dir disk.Dir, name, target string) error {
	root := o.outbox.Root
	isHalfMoved, err := o.isLinkedInOutbox(dir, name, target)
	if errors.Is(err, fs.ErrNotExist) { // an earlier call has moved the file
		return nil
	}
	if err != nil {
		return err
	}
	if isHalfMoved {
		// A second link would publish the file twice. Make the first link durable, and then remove the staged name.
		root.MarkUnsynced(target)
		if err := root.Sync(); err != nil {
			return err
		}
		return dir.Remove(name)
	}
	as, err := connector.MoveFree(disk.WithLinkFallback(dir), name, root, target, nil)
	if err != nil {
		return err
	}
	o.published.add(target, as)
	return nil
}

// isLinkedInOutbox reports whether a staged file also has a name in the outbox. It returns fs.ErrNotExist if there
// is no such staged file.
func (o *output) isLinkedInOutbox(dir disk.Dir, name, target string) (bool, error) {
	st, err := dir.Stat(name)
	if err != nil {
		return false, err
	}
	ownLinks := uint64(1) // the staged file
	if o.followedID != "" {
		ownLinks++ // its output link
	}
	if st.Links <= ownLinks {
		return false, nil
	}
	// The file has a further name, but that may belong to a backup. Try the usual path first. The file is elsewhere in
	// the outbox if that path was taken, or if the node has moved the file into a queue.
	if disk.IsSameInode(dir, name, o.outbox.Root, target) {
		return true, nil
	}
	path, err := findInode(context.Background(), o.outbox.Root, st.Ino)
	return path != "", err
}

// reopen opens the outbox again. Open directories of a share stay unusable after the share has been mounted again.
func (o *output) reopen(id spool.SpoolID, open opener) {
	outbox, err := openOutbox(o.outbox.Root.Path(), id, open)
	if err != nil {
		return // the next publish fails too, and the caller tries again
	}
	_ = o.outbox.Close() // these directories have failed already
	o.outbox = outbox
	o.outbox.Root.MarkUnsynced(o.inputPath) // the failed publish may have changed the directories on this path
}

// isInNodeOutbox reports whether a node may be using Config.Out as an outbox. It can also be an ordinary directory.
func (o *output) isInNodeOutbox() bool {
	_, err := o.outbox.Root.Stat(queuesPath)
	return !errors.Is(err, fs.ErrNotExist)
}

// closeOutput removes the output of an attempt unless it is complete, and closes the outbox. The next attempt or start
// removes an output that remains after an error.
func (r *runner) closeOutput(in *input) {
	out := in.output
	if out == nil {
		return
	}
	var err error
	results, hasResults := out.content.(*results)
	switch {
	case out.isComplete:
	case hasResults && errors.Is(in.checkInput(), fs.ErrNotExist) && in.trackingID() == "":
		err = results.keep()
	default:
		err = out.content.discard()
	}
	if err := errors.Join(err, out.outbox.Close()); err != nil {
		r.reportError(err)
	}
}

// stream is the content of an output that is a command's standard output. It is published under the input's name.
type stream struct {
	output *output

	part     disk.File // the incomplete output; nil once it is closed
	size     int64     // in bytes
	writeErr error     // the errors of all writes
}

func (s *stream) stage() disk.Dir { return s.output.outbox.Stage }

func (s *stream) create() (err error) {
	// An attempt that did not count had the same number, and may have failed to remove its file.
	if err := disk.RemoveIfExists(s.stage(), s.output.names.part); err != nil {
		return err
	}
	s.part, err = s.stage().Create(s.output.names.part, 0o666) // the umask determines the permissions
	return err
}

// Write appends to the incomplete output. After an error, the caller closes the pipe from the command.
func (s *stream) Write(p []byte) (int, error) {
	n, err := s.part.Write(p)
	s.size += int64(n)
	s.writeErr = errors.Join(s.writeErr, err)
	return n, err
}

func (s *stream) inspect() (isEmpty bool, err error) {
	if s.size == 0 {
		return true, nil
	}
	return false, s.output.checkIsSent(s.output.targetPath(), s.output.targetPath())
}

func (s *stream) seal(in *input) error {
	target := s.output.targetPath()
	s.output.statement.add(target)
	if err := s.output.setTag(s.part, in, spool.OnwardSeed(in.tag), target); err != nil {
		return err
	}
	if err := s.output.awaitTurn(s.part, time.Now()); err != nil {
		return err
	}
	syncErr := s.part.Sync()
	return errors.Join(syncErr, s.closePart())
}

func (s *stream) link() error { return s.output.linkFirst(s.stage(), s.output.names.whole) }

func (s *stream) revoke() error {
	err := disk.RemoveIfExists(s.stage(), s.output.names.whole)
	if disk.IsRejectedName(err) { // the rename has failed for the same reason
		return nil
	}
	return err
}

func (s *stream) tag() (string, error) { return readTag(s.stage(), s.output.names.whole) }

func (s *stream) moveIntoOutbox() error {
	o := s.output
	moveErr := o.move(s.stage(), o.names.whole, o.targetPath())
	return errors.Join(moveErr, o.outbox.Root.Sync())
}

func (s *stream) discard() error {
	closeErr := s.closePart()
	removeErr := s.output.whileInUse(func() error { return disk.RemoveIfExists(s.stage(), s.output.names.part) })
	return errors.Join(closeErr, removeErr)
}

func (s *stream) closePart() error {
	if s.part == nil {
		return nil
	}
	err := s.part.Close()
	s.part = nil
	return err
}
