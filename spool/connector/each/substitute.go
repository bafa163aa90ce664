package each

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A copy of an inbox without extended attributes, as `rsync -a` makes it, has files without tags that
// senders still retain. The runner tracks such a file under a substitute id, which is derived from the
// file's path. A query reads the records of both ids.

const (
	// trackingFlag is a flag file that exists if the inbox acknowledges processed files. Package inbox creates it.
	trackingFlag = relayDir + "/acknowledge-processed"
	// substitutePrefix begins every substitute id. A tracking id that has it by chance is only treated more cautiously.
	substitutePrefix = "000000"
)

// substituteID returns the id under which a file without a tag is tracked.
func substituteID(path string) spool.TrackingID {
	return substitutePrefix + spool.NewTrackingID([]byte(path))[len(substitutePrefix):]
}

func isSubstitute(id spool.TrackingID) bool { return strings.HasPrefix(string(id), substitutePrefix) }

// tracksFiles reports whether senders may retain the files of an inbox.
func tracksFiles(inbox *disk.Tree) bool {
	_, err := inbox.Stat(trackingFlag)
	return !errors.Is(err, fs.ErrNotExist)
}

// setTag records the tag that was read from an input. An input without a tag gets a substitute id if its
// sender may retain it.
func (in *input) setTag(tag string) {
	if tag == "" && tracksFiles(in.inbox) {
		tag = spool.TrackingTag + string(substituteID(in.path))
	}
	in.tag = tag
	in.isIdentified = true
	in.isUnreadable = false
}

// removeDiscardedSubstitute is called when a file with the path succeeds. A query would otherwise report
// that file as discarded too. Both states are final, so an error is harmless.
func (s *store) removeDiscardedSubstitute(path string) {
	name := string(substituteID(path))
	if n, _ := readNote(s.notes, name); n.kind == noteDiscarded {
		_ = s.notes.Remove(name)
	}
}
