package each

import (
	"errors"
	"io/fs"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The sender of a tracked input should retain it until the input's output has left the outbox. To see that moment, the
// runner gives the output a second name in the staging directory, the output link. An outbox only renames a file until
// its last collector has it, and then removes it. So the link count is at least 2 while the output waits, and 1 after
// it has left. This file creates and reads output links, and chain.go checks them periodically.

const (
	linkSuffix = ".sent" // follows the input's tracking id in the name of the output link
	// The witness is a symbolic link with these two names. It proves that the file system counts links,
	// and that the outbox is not a copy in which every name has become a separate file.
	witnessName       = ".witness-1"
	secondWitnessName = ".witness-2"
	// queuesPath exists in every outbox that a node has opened.
	queuesPath = relayDir + "/queues"
)

// The reasons why an output cannot be followed.
const (
	notAnOutbox  = "--out or --results is not the outbox of a node"
	lacksLinks   = "the file system of --out or --results lacks hard links, link counts or symbolic links"
	lacksTagging = "the file system of --out or --results lacks extended attributes"
)

func linkName(id spool.TrackingID) string { return string(id) + linkSuffix }

// prepareLinks decides whether the output of a tracked input can be followed.
func (o *output) prepareLinks(in *input) (err error) {
	if in.trackingID() == "" {
		return nil
	}
	o.unprotected, err = o.checkLinks()
	if err == nil && o.unprotected == "" {
		o.followedID = in.trackingID()
	}
	return err
}

// setTag tags the file of the output that is meant for the path target. It replaces a tag that the command has copied
// or moved from its input.
//
// The tag of a followed output has the tracking id. Recovery reads the id from there, and an outbox that archives such
// a file copies it, so that the link count still drops.
func (o *output) setTag(f disk.File, in *input, seed spool.IDSeed, target string) error {
	var seedLines string
	if spool.IsWorkerFile(in.tag) {
		seedLines = seed.TagLines()
	}
	tag := outputTag(in.tag, seedLines+o.statement.tagLine(target, o.followedID != ""), o.followedID)
	if tag == f.Tag() {
		return nil
	}
	err := f.SetTag(tag)
	if err != nil && in.trackingID() == "" && !disk.IsFull(err) {
		o.tagErr = err
		return nil
	}
	if err == nil && o.followedID != "" && f.Tag() == "" { // SetTag does nothing if the file system cannot store tags
		o.followedID = ""
		o.unprotected = lacksTagging
	}
	return err
}

// outputTag returns the tag of an output. Every output gets the given lines, and inherits the flag of a possible duplicate.
// A worker's output also inherits the hops. followedID is "" unless the output is followed.
func outputTag(inputTag, lines string, followedID spool.TrackingID) (tag string) {
	if spool.IsWorkerFile(inputTag) {
		tag = spool.HopsOf(inputTag)
	}
	tag += lines
	if followedID != "" {
		tag += spool.TrackingTag + string(followedID)
	}
	if spool.PossibleDuplicate(inputTag) {
		tag += spool.DuplicateTag
	}
	return tag
}

// checkLinks returns the reason why link counts cannot show that an output has left, or "". It creates a missing witness.
func (o *output) checkLinks() (reason string, err error) {
	switch _, err := o.outbox.Root.Stat(queuesPath); {
	case errors.Is(err, fs.ErrNotExist):
		return notAnOutbox, nil
	case err != nil && !disk.IsNotPermitted(err): // a node may keep other users out of its directory
		return "", err
	}
	o.witnessMu.Lock()
	defer o.witnessMu.Unlock()
	if ok, err := hasWitness(o.outbox.Stage); ok || err != nil {
		return "", err
	}
	err = renewWitness(o.outbox.Stage)
	if disk.IsUnsupported(err) { // an outbox copies shared files on such a file system
		return lacksLinks, nil
	}
	if err != nil {
		return "", err
	}
	if ok, err := hasWitness(o.outbox.Stage); ok || err != nil {
		return "", err
	}
	return lacksLinks, nil
}

func hasWitness(stage disk.Dir) (bool, error) {
	st, err := stage.Stat(witnessName)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && st.Links >= 2, err
}

// renewWitness creates the witness. It first removes the links whose count is 1, because the
// new witness would make their outputs look delivered. These outputs then count as lost.
func renewWitness(stage disk.Dir) error {
	err := disk.Each(stage, func(e disk.Entry) error {
		if !strings.HasSuffix(e.Name, linkSuffix) {
			return nil
		}
		return removeIfLastName(stage, e.Name)
	})
	if err != nil {
		return err
	}
	if err := errors.Join(disk.RemoveIfExists(stage, witnessName), disk.RemoveIfExists(stage, secondWitnessName), stage.Sync()); err != nil {
		return err
	}
	if err := stage.Symlink("witness", witnessName); err != nil {
		return err
	}
	return stage.Link(witnessName, stage, secondWitnessName)
}

// removeIfLastName removes a link unless its file has another name. Removing such a link would alter the
// change time of a file in the outbox, and the outbox would take the file for modified.
func removeIfLastName(stage disk.Dir, name string) error {
	st, err := stage.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || st.Links != 1 {
		return err
	}
	return disk.RemoveIfExists(stage, name)
}

// linkFirst creates the output link for a staged file, if the output is followed. The next sync of the staging directory
// makes the link durable.
func (o *output) linkFirst(dir disk.Dir, name string) error {
	if o.followedID == "" {
		return nil
	}
	stage := o.outbox.Stage
	link := linkName(o.followedID)
	err := dir.Link(name, stage, link)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	// The link is from an interrupted attempt, or the inbox has published the file a second time.
	if disk.IsSameInode(dir, name, stage, link) {
		return nil
	}
	if err := disk.RemoveIfExists(stage, link); err != nil {
		return err
	}
	return dir.Link(name, stage, link)
}

// note returns the note for the input of a complete output. It is zero unless the output is followed.
func (o *output) note() note {
	if o.followedID == "" {
		return note{}
	}
	return note{kind: noteOutput, detail: o.outbox.Stage.Path(), path: o.targetPath()}
}

// recoverNote completes the link of a complete output and the note of its input. tag is the tag of the output.
func (s *store) recoverNote(in *input, o *output, tag string) error {
	if err := in.recoverTag(); err != nil {
		return err
	}
	o.followedID = spool.TrackingIDOf(tag)
	if o.followedID != "" {
		if err := errors.Join(o.content.link(), o.outbox.Stage.Sync()); err != nil {
			return err
		}
		in.tag = tag // the input may be gone, but the output has the same tracking id
		in.successNote = o.note()
	}
	return s.recordSuccess(in)
}

// removeStaleLinks removes the links for a tracking id if no note refers to them. A crash leaves such links after their
// note was removed, or before their output was complete.
func (s *store) removeStaleLinks(stage disk.Dir, id spool.TrackingID) error {
	n, err := readNote(s.notes, string(id))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if n.hasOutput() {
		return nil
	}
	return removeLeftLinks(stage, id)
}

// outputState is what a link says about its output.
type outputState int

const (
	outputWaiting outputState = iota
	outputLeft
	outputLost // the link is missing, or its count means nothing
)

// stageDirs reads links in staging directories, and opens each directory once.
type stageDirs struct {
	open func(path string) (disk.Dir, error)
	dirs map[string]stageDirState // by path
}

type stageDirState struct {
	dir        disk.Dir // nil after an error
	hasWitness bool
	err        error
}

func (s *stageDirs) get(path string) stageDirState {
	d, ok := s.dirs[path]
	if ok {
		return d
	}
	if dir, err := s.open(path); err != nil {
		d.err = err
	} else {
		d.dir = dir
		d.hasWitness, d.err = hasWitness(dir)
	}
	if s.dirs == nil {
		s.dirs = map[string]stageDirState{}
	}
	s.dirs[path] = d
	return d
}

// stateOf reads the output links for a tracking id in the staging directory at path.
func (s *stageDirs) stateOf(path string, id spool.TrackingID) (outputState, error) {
	stage := s.get(path)
	if errors.Is(stage.err, fs.ErrNotExist) {
		return outputLost, nil
	}
	if stage.err != nil {
		return outputWaiting, stage.err
	}
	link, err := waitingLink(stage.dir, id, stage.hasWitness)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return outputLost, nil
	case err != nil || link != "":
		return outputWaiting, err
	case !stage.hasWitness:
		return outputLost, nil
	}
	return outputLeft, nil
}

func (s *stageDirs) close() error {
	var errs []error
	for _, d := range s.dirs {
		if d.dir != nil {
			errs = append(errs, d.dir.Close())
		}
	}
	return errors.Join(errs...)
}

// One result of an input has the output link, as a stream does. The other results have their links in a directory
// beside it. A runner that knows no results therefore follows only the first, and does not take the others for lost.
// A link in that directory is removed as soon as its result is seen to have left.

const furtherSuffix = ".more" // follows the input's tracking id in the name of the directory

func furtherName(id spool.TrackingID) string { return string(id) + furtherSuffix }

// inodeName returns the name of a result's link in the directory of further links.
func inodeName(st disk.Stat) string { return strconv.FormatUint(st.Ino, 10) }

// furtherLinks creates the links of all results but the first.
type furtherLinks struct {
	stage disk.Dir
	dir   disk.Dir // nil before the first link
}

// add links a result under its inode number. The links of an earlier publication of the input can thus stay.
func (l *furtherLinks) add(id spool.TrackingID, dir disk.Dir, name string) (err error) {
	if l.dir == nil {
		l.dir, err = l.stage.Sub(furtherName(id), true)
		if err != nil {
			return err
		}
	}
	st, err := dir.Stat(name)
	if err != nil {
		return err
	}
	linkName := inodeName(st)
	if err := disk.RemoveIfExists(l.dir, linkName); err != nil { // a copy of the outbox has other inode numbers
		return err
	}
	return dir.Link(name, l.dir, linkName)
}

// close makes the links durable, except for the name of their directory.
func (l *furtherLinks) close() error {
	if l.dir == nil {
		return nil
	}
	syncErr := l.dir.Sync()
	return errors.Join(syncErr, l.dir.Close())
}

// pruneLinks removes links from a directory of further links until it finds a result that has not left. It returns the
// path of that result's link below the staging directory, or "" if all results have left.
func pruneLinks(stage disk.Dir, name string) (waiting string, err error) {
	dir, err := stage.Sub(name, false)
	if err != nil {
		return "", ignoreMissing(err)
	}
	err = disk.Each(dir, func(e disk.Entry) error {
		st, err := dir.Stat(e.Name)
		if err != nil {
			return ignoreMissing(err) // the runner of another inbox prunes too
		}
		if st.Links > 1 {
			waiting = name + "/" + e.Name
			return fs.SkipAll
		}
		return disk.RemoveIfExists(dir, e.Name)
	})
	if waiting != "" {
		err = nil
	}
	return waiting, errors.Join(err, dir.Close())
}

// removeFurtherLinks removes a directory of further links, unless a result in it has not left.
func removeFurtherLinks(stage disk.Dir, name string) error {
	waiting, err := pruneLinks(stage, name)
	if err != nil || waiting != "" {
		return err
	}
	return ignoreMissing(stage.RemoveSub(name))
}

// removeLeftLinks removes the links of an input whose outputs have left or are discarded.
func removeLeftLinks(stage disk.Dir, id spool.TrackingID) error {
	if err := removeFurtherLinks(stage, furtherName(id)); err != nil {
		return err
	}
	return removeIfLastName(stage, linkName(id))
}

// unlinkResults durably removes the links to the results in a directory that will never be published. Their counts would
// never drop, so a later publication of the same input would never seem to have left.
func unlinkResults(stage disk.Dir, name string) error {
	tree := disk.NewTree(stage)
	unlink := func(dir disk.Dir, name, _ string) error {
		st, err := dir.Stat(name)
		if err != nil {
			return err
		}
		if !st.Mode.IsRegular() || st.Links == 1 {
			return nil
		}
		tag, err := readTag(dir, name)
		if err != nil && !errors.Is(err, fs.ErrPermission) { // the runner has tagged each result that it has linked
			return err
		}
		id := spool.TrackingIDOf(tag)
		if id == "" {
			return nil
		}
		if disk.IsSameInode(dir, name, stage, linkName(id)) {
			return stage.Remove(linkName(id))
		}
		link := furtherName(id) + "/" + inodeName(st)
		tree.MarkUnsynced(link)
		return disk.RemoveIfExists(tree, link)
	}
	if err := walkResults(stage, name, "", resultVisitor{file: unlink}); err != nil {
		return err
	}
	return tree.Sync()
}

// waitingLink returns the path below the staging directory of a link whose output has not left, or "". It returns
// fs.ErrNotExist if the output link is missing. Without the witness, it removes no link.
func waitingLink(stage disk.Dir, id spool.TrackingID, hasWitness bool) (string, error) {
	first, err := stage.Stat(linkName(id))
	switch {
	case err != nil:
		return "", err
	case first.Links > 1:
		return linkName(id), nil
	case !hasWitness:
		return "", nil
	}
	return pruneLinks(stage, furtherName(id))
}
