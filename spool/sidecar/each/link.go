package each

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The output of a tracked input keeps a second name in the staging directory. An outbox only renames a
// file until its last collector has it, so a link count of 1 shows that the output has left.

const (
	sentSuffix = ".sent" // follows the input's tracking id in the name of the link
	// The witness is a symbolic link with these two names. It proves that the file system counts links,
	// and that the outbox is not a copy in which every name has become a separate file.
	witnessName       = ".witness-1"
	secondWitnessName = ".witness-2"
	// queuesPath exists in every outbox that a node has opened.
	queuesPath = relayDir + "/queues"
)

// The reasons why an output cannot be followed.
const (
	notAnOutbox  = "--out is not the outbox of a node"
	lacksLinks   = "the file system of --out lacks hard links, link counts or symbolic links"
	lacksTagging = "the file system of --out lacks extended attributes"
)

func sentName(id spool.TrackingID) string { return string(id) + sentSuffix }

// tagFor tags the incomplete output of a tracked input. The tag passes on the possible-duplicate flag. If
// the output can be followed, the tag also has the tracking id, which makes an archive copy the file.
func (o *output) tagFor(t *input) (err error) {
	id := t.trackingID()
	if id == "" || o.isDropped() {
		return nil
	}
	if o.unprotected, err = o.checkLinks(); err != nil {
		return err
	}
	var tag string
	if o.unprotected == "" {
		tag = spool.TrackingTag + string(id)
	}
	if spool.PossibleDuplicate(t.tag) {
		tag += spool.DuplicateTag
	}
	if tag == "" {
		return nil
	}
	if err := o.part.SetTag(tag); err != nil {
		return err
	}
	if o.id = spool.TrackingIDOf(o.part.Tag()); o.id == "" && o.unprotected == "" {
		o.unprotected = lacksTagging
	}
	return nil
}

// checkLinks returns the reason why link counts cannot show that an output has left, or "".
func (o *output) checkLinks() (reason string, err error) {
	switch _, err := o.Root.Stat(queuesPath); {
	case errors.Is(err, fs.ErrNotExist):
		return notAnOutbox, nil
	case err != nil && !disk.IsNotPermitted(err): // a node may keep other users out of its directory
		return "", err
	}
	o.witnessMu.Lock()
	defer o.witnessMu.Unlock()
	if ok, err := hasWitness(o.Stage); ok || err != nil {
		return "", err
	}
	err = renewWitness(o.Stage)
	if disk.IsUnsupported(err) { // an outbox copies shared files on such a file system
		return lacksLinks, nil
	}
	if err != nil {
		return "", err
	}
	if ok, err := hasWitness(o.Stage); ok || err != nil {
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
		if !strings.HasSuffix(e.Name, sentSuffix) {
			return nil
		}
		return removeIfLastName(stage, e.Name)
	})
	if err == nil {
		err = errors.Join(disk.RemoveIfExists(stage, witnessName), disk.RemoveIfExists(stage, secondWitnessName), stage.Sync())
	}
	if err == nil {
		err = stage.Symlink("witness", witnessName)
	}
	if err == nil {
		err = stage.Link(witnessName, stage, secondWitnessName)
	}
	return err
}

// removeIfLastName removes a link unless its file has another name. Removing such a link would alter the
// change time of a file in the outbox, and the outbox would take the file for modified.
func removeIfLastName(stage disk.Dir, name string) error {
	st, err := stage.Stat(name)
	if err == nil && st.Links == 1 {
		err = stage.Remove(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// link gives a complete output its second name, if the output is followed. The next Sync of Stage makes
// the link durable.
func (o *output) link() error {
	if o.id == "" {
		return nil
	}
	err := o.Stage.Link(o.name+wholeSuffix, o.Stage, sentName(o.id))
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	// The link is from an interrupted attempt, or the inbox has published the file a second time.
	whole, err := o.Stage.Stat(o.name + wholeSuffix)
	if err != nil {
		return err
	}
	if old, err := o.Stage.Stat(sentName(o.id)); err == nil && old.Ino == whole.Ino {
		return nil
	}
	if err := disk.RemoveIfExists(o.Stage, sentName(o.id)); err != nil {
		return err
	}
	return o.Stage.Link(o.name+wholeSuffix, o.Stage, sentName(o.id))
}

// note returns the note for the input of a complete output. It is zero unless the output is followed.
func (o *output) note() note {
	if o.id == "" {
		return note{}
	}
	return note{noteOutput, o.Stage.Path(), publicName(o.path, o.ordered)}
}

// recoverNote completes the link of a complete output and the note of its input.
func (s *store) recoverNote(t *input, o *output) error {
	tag, err := readTag(o.Stage, o.name+wholeSuffix)
	if err != nil {
		return err
	}
	if err := t.recoverTag(); err != nil {
		return err
	}
	if o.id = spool.TrackingIDOf(tag); o.id != "" {
		if err := errors.Join(o.link(), o.Stage.Sync()); err != nil {
			return err
		}
		t.tag, t.successNote = tag, o.note() // the input may be gone
	}
	return s.recordSuccess(t)
}

// removeStaleLink removes a link that no note refers to. A crash leaves such a link after its note was
// removed, or before its output was complete.
func (s *store) removeStaleLink(stage disk.Dir, name string) error {
	n, err := readNote(s.notes, strings.TrimSuffix(name, sentSuffix))
	if n.hasOutput() || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return removeIfLastName(stage, name)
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

func (s *stageDirs) stateOf(path string, id spool.TrackingID) (outputState, error) {
	d := s.get(path)
	var st disk.Stat
	if d.err == nil {
		st, d.err = d.dir.Stat(sentName(id))
	}
	switch {
	case errors.Is(d.err, fs.ErrNotExist):
		return outputLost, nil
	case d.err != nil || st.Links > 1:
		return outputWaiting, d.err
	case !d.hasWitness:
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
