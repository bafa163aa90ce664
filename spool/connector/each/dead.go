package each

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Why records why a file became a dead letter. It is stored beside the file as JSON.
type Why struct {
	// exit-65, exit-1, signal, timeout, output-open, unsafe-name, crash, input-changed, input-lost, output-lost or a
	// Cause
	Code   string    `json:"code"`
	Reason string    `json:"reason"` // ends with the last line that the command printed
	Tries  int       `json:"tries"`
	At     time.Time `json:"at"` // UTC
	// Output is the end of what the command printed in its last attempt. A separate file holds more.
	Output string `json:"output,omitempty"`
	// Path is the inbox path of the file, if it is too long to be part of the dead letter's entry.
	Path string `json:"path,omitempty"`
	// IsRequested is set if the sender of a changed input is to deliver it again, or if failed outputs are to be retried.
	IsRequested bool `json:"requested,omitempty"`
	// IsLater is set if the command has succeeded, and an output has failed at a later stage.
	IsLater bool `json:"later,omitempty"`
	// Stage is the cluster at which that output has failed, if a consumer has got it.
	Stage string `json:"stage,omitempty"`
}

// Dead is a dead letter: a file that the command could not process. The dead letter of a lost file has no content.
type Dead struct {
	ID   spool.ID
	Name string
	Size int64
	Why

	lost spool.TrackingID // set if the dead letter is a placeholder
}

// label returns the name in a dead letter's directory entries: its path, or a hash of a long path.
func label(path string) string {
	if fitsInEntry(path) {
		return path
	}
	return workName(path)
}

// entry returns the name of the dead letter in dead/.
func (d Dead) entry() string { return d.ID.FileName(label(d.Name)) }

// The attachments of a dead letter are the files with its reason and with what its command printed. Their names have
// one of these infixes between the ID and the label.
const (
	reasonInfix = "-why."
	outputInfix = "-out."
)

func attachmentName(id spool.ID, infix, name string) string {
	return strings.TrimSuffix(id.FileName(""), ".") + infix + spool.FlatName(label(name))
}

const (
	maxOutputBytes = 1000    // limits Why.Output, because a list can have thousands of entries
	maxReasonBytes = 1 << 16 // exceeds the size of any reason as JSON
)

// makeDeadLetter turns an input into a dead letter and stores what its command printed. The reason file
// is made durable before the input is moved. A crash can therefore leave a reason without a file,
// which removeOrphanedAttachments removes.
func (s *store) makeDeadLetter(in *input, why Why, printed string) error {
	why.At = time.Now().UTC()
	why.Output = endOfOutput(printed)
	if err := s.writeNoteOf(in, note{kind: noteFailed, detail: why.Code}); err != nil {
		return err
	}
	id := spool.ID{Spool: s.id, Seq: uint64(why.At.UnixMicro())}
	for ; ; id.Seq++ {
		if len(printed) > maxOutputBytes {
			if err := disk.ReplaceFile(s.dead, attachmentName(id, outputInfix, in.path), []byte(printed), 0o640); err != nil {
				return err
			}
		}
		if err := writeWhy(s.dead, id, in.path, why); err != nil {
			return err
		}
		err := in.dir.RenameNew(in.name, s.dead, id.FileName(label(in.path)))
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err != nil {
			return errors.Join(err, removeAttachments(s.dead, id, in.path))
		}
		in.deadID = id
		return s.dead.Sync()
	}
}

// endOfOutput returns Why.Output for what a command has printed.
func endOfOutput(printed string) string {
	return strings.ToValidUTF8(printed[max(0, len(printed)-maxOutputBytes):], "?")
}

// writeWhy durably writes the reason file of a dead letter.
func writeWhy(dead disk.Dir, id spool.ID, path string, why Why) error {
	if !fitsInEntry(path) {
		why.Path = path
	}
	text, err := json.MarshalIndent(why, "", "  ")
	if err != nil {
		return err
	}
	return disk.ReplaceFile(dead, attachmentName(id, reasonInfix, path), append(text, '\n'), 0o640)
}

// removeAttachments removes the reason and the output of a dead letter that no longer exists.
func removeAttachments(dead disk.Dir, id spool.ID, name string) error {
	return errors.Join(disk.RemoveIfExists(dead, attachmentName(id, reasonInfix, name)),
		disk.RemoveIfExists(dead, attachmentName(id, outputInfix, name)))
}

// DeadLetters gives access to the dead letters of an inbox. The zero value has no dead letters. It
// opens the directories again for each call, so it keeps working if the inbox is recreated. It is
// safe for concurrent use, also while Run is active.
type DeadLetters struct {
	Inbox string // the path of the inbox
	// Select limits the methods to a subset of the dead letters, and the others are not read. It gets only
	// what the directory entry reveals. The entry of a long path holds a hash instead of the name, so name
	// is "" for any entry that looks like such a hash. A nil function selects all dead letters.
	Select func(id spool.ID, name string) bool
	// Forget makes the inbox forget that it has published the files, so that their senders deliver them again.
	// Retry needs it for lost files.
	Forget func([]spool.TrackingID) error

	openDir func(path string) (disk.Dir, error) // nil: disk.Open
	entries []string                            // the only entries of dead/ to visit; nil for all
}

// journalDirs are the open directories of a journal that a runner may be using: the inbox, .relay/each and dead/.
type journalDirs struct {
	root       *disk.Tree
	each, dead disk.Dir
	id         spool.SpoolID
}

// open returns fs.ErrNotExist when no command ever ran for the inbox.
func (a DeadLetters) open() (d journalDirs, err error) {
	if a.openDir == nil {
		a.openDir = disk.Open
	}
	root, err := a.openDir(a.Inbox)
	if err != nil {
		return d, err
	}
	d.root = disk.NewTree(root)
	if err := d.openBelowRoot(); err != nil {
		return d, errors.Join(err, d.close())
	}
	return d, nil
}

// openBelowRoot sets the fields other than root. The caller closes d, also after an error.
func (d *journalDirs) openBelowRoot() error {
	relay, err := d.root.Sub(relayDir, false)
	if err != nil {
		return err
	}
	d.each, err = relay.Sub(journalDir, false)
	if err := errors.Join(err, relay.Close()); err != nil {
		return err
	}
	d.id, _, err = readID(d.each)
	if err != nil {
		return err
	}
	d.dead, err = d.each.Sub(deadDir, false)
	return err
}

func (d journalDirs) close() error {
	var errs []error
	for _, one := range []disk.Dir{d.dead, d.each} {
		if one != nil {
			errs = append(errs, one.Close())
		}
	}
	if d.root != nil {
		errs = append(errs, d.root.Close())
	}
	return errors.Join(errs...)
}

// Each calls visit for every dead letter, in unspecified order. It stops if visit returns an error.
func (a DeadLetters) Each(ctx context.Context, visit func(Dead) error) error {
	return a.walk(ctx, func(_ journalDirs, one Dead) error { return visit(one) })
}

func (a DeadLetters) walk(ctx context.Context, visit func(journalDirs, Dead) error) error {
	d, err := a.open()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the dead letters of %s: %w", a.Inbox, err)
	}
	err = a.eachEntry(d.dead, func(e disk.Entry) error {
		_, seq, name, ok := spool.CutFileName(e.Name)
		if !ok {
			return ctx.Err()
		}
		one := Dead{ID: spool.ID{Spool: d.id, Seq: seq}, Name: name}
		if !a.selects(one.ID, name) {
			return ctx.Err()
		}
		st, err := d.dead.Stat(e.Name)
		if errors.Is(err, fs.ErrNotExist) { // removed concurrently
			return ctx.Err()
		}
		one.Size = st.Size
		one.Why = readWhy(d.dead, one.ID, name)
		if one.At.IsZero() { // the reason file cannot be read
			one.At = st.MTime.UTC()
		}
		if st.Mode.Type() == fs.ModeSymlink {
			target, _ := d.dead.Readlink(e.Name) // format version 1 allows other links
			one.Size = 0
			one.lost = spool.TrackingIDOf(target)
		}
		if workName(one.Path) == name {
			one.Name = one.Path
		}
		return errors.Join(visit(d, one), ctx.Err())
	})
	return errors.Join(err, d.close())
}

// readWhy returns the reason of a dead letter, or a Why that says why the reason cannot be read.
func readWhy(dead disk.Dir, id spool.ID, label string) (why Why) {
	text, err := disk.ReadSmall(dead, attachmentName(id, reasonInfix, label), maxReasonBytes)
	if err != nil {
		return unreadableWhy(err)
	}
	if err := json.Unmarshal(text, &why); err != nil {
		return unreadableWhy(err)
	}
	return why
}

func unreadableWhy(err error) Why {
	return Why{Reason: "cannot read the reason file: " + disk.RootCauseText(err)}
}

func (a DeadLetters) selects(id spool.ID, label string) bool {
	if _, err := hex.DecodeString(label); err == nil && len(label) == len(workName("")) {
		label = ""
	}
	return a.Select == nil || a.Select(id, label)
}

// Retry durably returns the matching dead letters to the inbox and resets their attempts. If a name
// is taken, a number is added to it. A lost or changed file is requested from its sender instead.
// A file whose outputs are failing becomes [spool.ResultsRetried].
func (a DeadLetters) Retry(ctx context.Context, match func(Dead) bool) error {
	lost := map[spool.TrackingID]Dead{}
	var changed []Dead
	// selectOrCollect selects a matching dead letter for the move to the inbox. It collects a lost or changed file instead.
	selectOrCollect := func(one Dead) bool {
		if !match(one) {
			return false
		}
		if one.Code == codeInputChanged {
			changed = append(changed, one)
			return false
		}
		if isRequestable(one.lost) {
			lost[one.lost] = one
			return false
		}
		return true
	}
	err := a.change(ctx, selectOrCollect, notePending, func(d journalDirs, one Dead) error {
		if one.lost != "" { // a placeholder with a substitute id
			return fmt.Errorf("retry %s: %w", one.Name, errUnknownSender)
		}
		_, err := connector.MoveFree(d.dead, one.entry(), d.root, one.Name, nil)
		return err
	})
	if len(changed) > 0 {
		err = errors.Join(err, a.requestRefills(changed))
	}
	if len(lost) == 0 {
		return err
	}
	if requestErr := a.requestAgain(lost); requestErr != nil {
		err = errors.Join(err, fmt.Errorf("request lost files from their senders: %w", requestErr))
	}
	return err
}

// Remove deletes the matching dead letters. A sender that retains such a file learns that it was discarded.
func (a DeadLetters) Remove(ctx context.Context, match func(Dead) bool) error {
	return a.change(ctx, match, noteDiscarded, func(d journalDirs, one Dead) error {
		return removeTree(d.dead, one.entry()) // in format version 1, a dead letter can be a directory
	})
}

// withNote gives a tracked dead letter a note of the given kind and then calls do. If do fails, the note is restored.
func (d journalDirs) withNote(one Dead, kind noteKind, do func(journalDirs, Dead) error) error {
	tag, _ := readTagOrPlaceholder(d.dead, one.entry()) // the runner corrects the note of an unreadable dead letter
	name := string(spool.TrackingIDOf(tag))
	if name == "" {
		return do(d, one)
	}
	notes, err := d.each.Sub(notesDir, false)
	if errors.Is(err, fs.ErrNotExist) { // only a runner creates the directory, because it must own it
		return do(d, one)
	}
	if err != nil {
		return withPermissionRemedy(err)
	}
	defer func() { _ = notes.Close() }() // writeNote has synced it
	if err := writeNote(notes, name, note{kind: kind}); err != nil {
		// The cause is not wrapped, because fs.ErrNotExist would mean that the dead letter is gone.
		return errors.New("record the change for the sender of " + one.Name + ": " + withPermissionRemedy(err).Error())
	}
	if err = do(d, one); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, writeNote(notes, name, note{kind: noteFailed, detail: one.Code}))
	}
	return err
}

// change calls do for each matching dead letter, whose note gets the given kind. It continues after a failure.
func (a DeadLetters) change(ctx context.Context, match func(Dead) bool, kind noteKind, do func(journalDirs, Dead) error) error {
	var failed []error
	var gone []Dead // only ID and Name are set
	err := a.walk(ctx, func(d journalDirs, one Dead) error {
		if !match(one) {
			return nil
		}
		if err := d.withNote(one, kind, do); err != nil && !errors.Is(err, fs.ErrNotExist) {
			failed = append(failed, err)
			return nil
		}
		gone = append(gone, Dead{ID: one.ID, Name: one.Name})
		return nil
	})
	if len(gone) > 0 {
		err = errors.Join(err, a.commitRemovals(gone))
	}
	return errors.Join(append(failed, err)...)
}

// commitRemovals makes it durable that the given dead letters were retried or removed. It then
// removes their reason and output files.
func (a DeadLetters) commitRemovals(gone []Dead) error {
	d, err := a.open()
	if err != nil {
		return err
	}
	errs := []error{d.root.Sync(), d.dead.Sync()}
	for _, one := range gone {
		errs = append(errs, removeAttachments(d.dead, one.ID, one.Name))
	}
	return errors.Join(append(errs, d.close())...)
}

// removeOrphanedAttachments removes the orphaned reasons, outputs and temporary files that a crash left.
func (s *store) removeOrphanedAttachments() error {
	return disk.Each(s.dead, func(e disk.Entry) error {
		file := attachmentOwner(e.Name)
		if file == "" && !strings.HasPrefix(e.Name, disk.NewPrefix) {
			return nil
		}
		if _, err := s.dead.Stat(file); file != "" && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return disk.RemoveIfExists(s.dead, e.Name)
	})
}

// attachmentOwner returns the dead letter that a reason or output file belongs to, or "" for any other
// entry.
func attachmentOwner(entry string) string {
	if _, _, _, isFile := spool.CutFileName(entry); isFile { // a dead letter, even if its name contains an infix
		return ""
	}
	id, rest, _ := strings.Cut(entry, "-")
	for _, infix := range []string{reasonInfix, outputInfix} {
		if name, ok := strings.CutPrefix("-"+rest, infix); ok {
			return id + "." + name
		}
	}
	return ""
}
