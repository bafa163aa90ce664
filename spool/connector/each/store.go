package each

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
)

// Names of entries below an inbox. The node owns relayDir.
const (
	relayDir     = ".relay"
	journalDir   = "each"
	idFile       = "id"
	outFile      = "out"
	outMountFile = "out-mount"
	statusFile   = "status"
	orderedFile  = "ordered"
	blockedFile  = "blocked"
	retriesFile  = "retries"
	chainFile    = "chain"
	notesDir     = "notes"
	tryDir       = "try"
	laterDir     = "later"
	deadDir      = "dead"
	sentDir      = "sent"
	leftoversDir = "leftovers"
)

// The id file starts with the format version. bucket-relay 0.3.0 wrote format version 1. Format
// version 2 added work directories and long names.
const (
	idMagic   = "bucket-relay each 2 "
	idMagicV1 = "bucket-relay each 1 "
)

// store is an inbox and its journal in .relay/each. One process holds it at a time. Several
// goroutines may move files concurrently.
type store struct {
	wasLink bool       // the path of the inbox was a symbolic link
	isNew   bool       // no runner has used the journal before
	root    *disk.Tree // the inbox
	each    disk.Dir   // the journal; the next three are its subdirectories
	try     disk.Dir
	dead    disk.Dir
	notes   disk.Dir
	lock    *os.File
	id      spool.SpoolID
	later   backoffQueue
	sent    sentRecords

	outputLog outputLog
	doneLog   doneWriter
	cache     *cache.Jobs // see Config.Cache
	fullDisk  fullDiskEvents
	// uploadsOnly is set if no command runs, so that most inputs need no work directory.
	uploadsOnly bool
	witnessMu   sync.Mutex // held while the witness in a staging directory is checked or created

	mu    sync.Mutex          // guards what follows
	tries map[int]*disk.Tree  // try/<n> by n, opened once
	busy  map[attemptKey]bool // the attempts between claim and release
}

// attemptKey identifies an attempt. It stays busy until the attempt has finished, because the work
// directory and the staged output are named after it.
type attemptKey struct {
	try  int
	path string
}

// input is a file that was taken from the inbox and whose command is running or about to start.
type input struct {
	inbox *disk.Tree
	path  string     // the path that the file had in the inbox
	try   int        // the number of the attempt, starting at 1
	waits int        // the number of backoffs so far
	dir   *disk.Tree // try/<try>
	name  string     // the path of the file below dir

	arrived    time.Time       // when the file arrived in the inbox; zero for a retry
	regularDir backoffDir      // the backoff that an early attempt has interrupted; otherwise zero
	task       *connector.Task // receives the progress of the attempt; nil outside it
	run        *cache.Run      // nil without Config.Cache
	kill       context.Context // ends when the command must be terminated
	output     *output         // set by begin; nil without Config.Out
	scratch    *scratch        // set by begin; nil without Config.Scratch, and once it is deleted
	deadID     spool.ID        // set by makeDeadLetter

	// The input's tag; see tag.go.
	tag          string // valid if isIdentified
	isIdentified bool
	isUnreadable bool // the tag cannot be read
	hasSavedTag  bool // a saved tag was created or found; it may have been removed since

	// What the command received; see tag.go and checksum.go.
	original      disk.File // the file, which stays open during the command, or nil
	checksum      checksum  // of that file before the command, or ""
	savedChecksum string    // the name of the entry that holds the checksum, or ""
	wasReplaced   bool      // the command has replaced the input, and restore has undone that

	// The progress of recordSuccess, which may be retried.
	successNote    note // the note after a success; zero unless the output is followed
	hadNote        bool // recordSuccess has removed a note
	isRecordedDone bool // recordSuccess has succeeded
}

func (s *store) newInput(dir *disk.Tree, path string, try, waits int) *input {
	return &input{inbox: s.root, path: path, try: try, waits: waits, dir: dir, name: workPath(path)}
}

// isEarly reports whether a start has brought the attempt forward. Its failure does not count, or a few restarts
// would turn all waiting files into dead letters.
func (in *input) isEarly() bool { return in.regularDir != backoffDir{} }

// isEmpty reports whether the input has no content. The attempt reports an input that cannot be read.
func (in *input) isEmpty() bool {
	st, err := in.dir.Stat(in.name)
	return err == nil && st.Size == 0
}

// openStore locks the inbox for this process. It returns spool.ErrLocked if another process holds it.
func openStore(path string, open opener) (s *store, err error) {
	s = &store{tries: map[int]*disk.Tree{}, busy: map[attemptKey]bool{}, wasLink: disk.IsLink(path)}
	defer func() {
		if err != nil {
			err = errors.Join(spool.ErrorAt("inbox", path, withContainerHint(path, err)), s.close())
		}
	}()
	root, err := open(path)
	if err != nil {
		return s, withPermissionRemedy(err)
	}
	s.root = disk.NewTree(root)
	if err := s.createJournal(); err != nil {
		return s, withPermissionRemedy(err)
	}
	s.lock, err = connector.Lock(s.each)
	if errors.Is(err, spool.ErrLocked) {
		return s, fmt.Errorf("%w: another 'each' is running for this inbox; use --parallel to run several commands at a time", spool.ErrLocked)
	}
	if err != nil {
		return s, withPermissionRemedy(err)
	}
	_, err = s.each.Stat(idFile) // loadID reports any other error
	s.isNew = errors.Is(err, fs.ErrNotExist)
	s.id, err = loadID(s.each)
	if err != nil {
		return s, err
	}
	for name, to := range map[string]*disk.Dir{tryDir: &s.try, laterDir: &s.later.dir, deadDir: &s.dead, notesDir: &s.notes} {
		*to, err = s.each.Sub(name, true)
		if err != nil {
			return s, err
		}
	}
	s.notes = disk.NewSyncedDir(s.notes)
	return s, errors.Join(s.each.Sync(), s.later.load())
}

// createJournal opens .relay/each as s.each, and durably creates the directory if it is missing.
func (s *store) createJournal() (err error) {
	relay, err := openRelay(s.root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, relay.Close()) }()
	s.each, err = relay.Sub(journalDir, true)
	if err != nil {
		return err
	}
	return errors.Join(relay.Sync(), s.root.Sync())
}

// openRelay opens the node's .relay directory. It creates a missing one only if this process runs
// as the owner of the inbox, because the node could not use a directory that another user created.
func openRelay(root disk.Dir) (disk.Dir, error) {
	relay, err := root.Sub(relayDir, false)
	if !errors.Is(err, fs.ErrNotExist) {
		return relay, err
	}
	st, err := root.Self()
	if err != nil {
		return nil, err
	}
	if self := os.Geteuid(); self >= 0 && int(st.UID) != self { // Windows has no user ids
		return nil, errors.New("the directory belongs to another user and no node has used it yet: start the node first")
	}
	return root.Sub(relayDir, true)
}

func withPermissionRemedy(err error) error {
	if disk.IsNotPermitted(err) {
		return fmt.Errorf("%w: run this command as the same user as the node that owns the inbox", err)
	}
	return err
}

// withContainerHint completes the remedy for a denied inbox if its node runs in a container.
func withContainerHint(inbox string, err error) error {
	if !disk.IsNotPermitted(err) {
		return err
	}
	nodeUser := perm.OwnerOf(filepath.Join(inbox, relayDir))
	if nodeUser.UID == os.Geteuid() { // an earlier run as root has left its journal
		return fmt.Errorf("%w%s", err, mount.VolumeHint(inbox, nodeUser.Name))
	}
	return fmt.Errorf("%w%s", err, mount.UserHint(nodeUser.Name))
}

// readID returns the ID of a journal and reports whether the journal has the current format version.
func readID(each disk.Dir) (id spool.SpoolID, current bool, err error) {
	text, err := disk.ReadSmall(each, idFile, 1000)
	if err != nil {
		return id, false, err
	}
	for _, magic := range []string{idMagic, idMagicV1} {
		if uuid, ok := strings.CutPrefix(strings.TrimSuffix(string(text), "\n"), magic); ok {
			id, err = spool.ParseSpoolID(uuid)
			return id, magic == idMagic, err
		}
	}
	return id, false, fmt.Errorf("%s/%s has a format that this version of bucket-relay does not support: %.60q", each.Path(), idFile, text)
}

// loadID returns the ID of a locked journal, creating it if necessary. It raises the format version.
func loadID(each disk.Dir) (spool.SpoolID, error) {
	id, current, err := readID(each)
	if errors.Is(err, fs.ErrNotExist) {
		id = spool.NewSpoolID()
		err = nil
	}
	if err != nil || current {
		return id, err
	}
	return id, disk.ReplaceFile(each, idFile, []byte(idMagic+id.String()+"\n"), 0o640)
}

// close closes all directories and releases the lock.
func (s *store) close() error {
	dirs := []disk.Dir{s.notes, s.dead, s.later.dir, s.try, s.each}
	if s.root != nil {
		dirs = append(dirs, s.root)
	}
	for _, d := range s.tries {
		dirs = append(dirs, d)
	}
	errs := []error{s.sent.close(), s.outputLog.close(), s.doneLog.log.close(), s.later.closeOpen()}
	for _, d := range dirs {
		if d != nil {
			errs = append(errs, d.Close())
		}
	}
	if s.lock != nil {
		errs = append(errs, disk.Unlock(s.lock))
	}
	return errors.Join(errs...)
}

// attemptDir returns try/<n>. Its name is durable.
func (s *store) attemptDir(n int) (*disk.Tree, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.tries[n]; d != nil {
		return d, nil
	}
	d, err := s.try.Sub(strconv.Itoa(n), true)
	if err != nil {
		return nil, err
	}
	if err := s.try.Sync(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	s.tries[n] = disk.NewTree(disk.NewSyncedDir(d))
	return s.tries[n], nil
}

// claim moves a file into try/<try>. The input of a command gets a new work directory there.
// The arguments from and name locate the file now,
// and path is the path that it had in the inbox. The move is durable after a Sync of the returned
// input's dir. It returns fs.ErrNotExist if the file is gone, and fs.ErrExist while another file
// with the same path has an attempt with the same number.
func (s *store) claim(from disk.Dir, name, path string, try, waits int) (*input, error) {
	if _, err := from.Stat(name); errors.Is(err, fs.ErrNotExist) { // a withdrawn file must cost no work directory
		return nil, err
	}
	d, err := s.attemptDir(try)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy[attemptKey{try, path}] {
		return nil, fs.ErrExist
	}
	in := s.newInput(d, path, try, waits)
	if s.uploadsOnly && fitsInEntry(path) && !isWorkName(path) {
		in.name = spool.FlatName(path)
	}
	if try == 1 && waits == 0 {
		st, _ := from.Stat(name) // Put reports a file that is gone
		in.arrived = st.Changed()
	}
	if err := d.Put(from, name, in.name, false); err != nil {
		for dir := in.name; strings.Contains(dir, "/"); { // remove the empty directories that Put made
			dir = dir[:strings.LastIndexByte(dir, '/')]
			removeEmptyDir(filepath.Join(d.Path(), dir))
		}
		return nil, err
	}
	s.busy[attemptKey{try, path}] = true
	return in, nil
}

// removeEmptyDir removes a directory if it is empty. Recovery removes any that remain.
func removeEmptyDir(path string) {
	if parent, err := disk.Open(filepath.Dir(path)); err == nil {
		_ = parent.RemoveSub(filepath.Base(path))
		_ = parent.Close()
	}
}

// release marks an attempt as finished.
func (s *store) release(in *input) {
	in.closeOriginal()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.busy, attemptKey{in.try, in.path})
}

// checkInPlace returns an error if the inbox or a journal directory was moved or replaced. Files that
// are moved into such a directory would never be found again.
func (s *store) checkInPlace(open opener) error {
	err := errors.Join(disk.CheckAtPath(open, s.root, s.wasLink), disk.CheckPathLeadsTo(open, s.each.Path(), s.each),
		disk.Within(s.each, tryDir, s.try), disk.Within(s.each, laterDir, s.later.dir), disk.Within(s.each, deadDir, s.dead),
		disk.Within(s.each, notesDir, s.notes))
	if s.sent.dir != nil {
		err = errors.Join(err, disk.Within(s.each, sentDir, s.sent.dir))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, d := range s.tries {
		err = errors.Join(err, disk.Within(s.try, strconv.Itoa(n), d))
	}
	return err
}

// returnToInbox moves a claimed file back to the inbox and ends its attempt before it has started.
// It may be called again after an error.
func (s *store) returnToInbox(in *input) error {
	if in.checkInput() == nil { // otherwise an earlier call has moved it
		if err := s.writeNoteOf(in, note{}); err != nil {
			return err
		}
	}
	if _, err := connector.MoveFree(in.dir, in.name, s.root, in.path, nil); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.root.Sync(); err != nil {
		return err
	}
	s.release(in)
	_, err := s.clearEntry(in.dir, workName(in.path))
	return err
}

// putBack returns a file to where it was before its attempt. The attempt does not count.
func (s *store) putBack(in *input) error {
	if in.try == 1 && in.waits == 0 { // it came from the inbox, and returns there unless a newer file has its path
		if err := s.writeNoteOf(in, note{}); err != nil {
			return err
		}
		err := s.root.Put(in.dir, in.name, in.path, false)
		if !errors.Is(err, fs.ErrExist) {
			return errors.Join(err, s.root.Sync())
		}
	}
	return s.postpone(in, backoffDir{due: time.Now().Unix(), tries: in.try - 1, waits: in.waits})
}

// postpone durably moves an input into a backoff directory.
func (s *store) postpone(in *input, to backoffDir) error {
	if err := s.writeNoteOf(in, note{}); err != nil {
		return err
	}
	return s.later.move(in.dir, in.name, in.path, to)
}
