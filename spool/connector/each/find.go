package each

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Tried describes a file that has left the inbox and is not done.
type Tried struct {
	Tries int       // attempts that have started
	Next  time.Time // when the next attempt is due; zero during an attempt
}

// Find returns the files with the given name that are running or in backoff. Several files can have
// the same name. Find may miss a file that is moved during the call.
func Find(inbox, name string) (found []Tried, err error) {
	if spool.CheckPath(name) != nil {
		return nil, nil
	}
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return nil, ignoreMissing(err)
	}
	err = eachAttemptDir(d.each, func(sub disk.Dir, s backoffDir) error {
		tree := disk.NewTree(sub)
		_, err := tree.Stat(backoffPath(name)) // an upload has this path in try/ too
		if s.due == 0 && errors.Is(err, fs.ErrNotExist) {
			_, err = tree.Stat(workPath(name))
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe) {
			return nil
		}
		one := Tried{Tries: s.tries}
		if s.due != 0 {
			one.Next = time.Unix(s.due, 0)
		}
		found = append(found, one)
		return err
	})
	return found, errors.Join(err, d.close())
}

// HasJournal reports whether a runner has ever used an inbox.
func HasJournal(inbox string) bool {
	_, err := os.Lstat(filepath.Join(inbox, relayDir, journalDir))
	return err == nil
}

// VisitInputs visits the files that are running or in backoff, and then the dead letters. It may miss or repeat a
// file that is moved during the call.
func VisitInputs(inbox string, unfinished, dead func(dir disk.Dir, name string)) (err error) {
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	err = eachAttemptDir(d.each, func(sub disk.Dir, _ backoffDir) error {
		return disk.Each(sub, func(e disk.Entry) error { return visitInput(sub, e, unfinished) })
	})
	if err != nil {
		return err
	}
	return disk.Each(d.dead, func(e disk.Entry) error {
		if _, _, _, ok := spool.CutFileName(e.Name); ok && e.Type.IsRegular() { // a placeholder has no content
			dead(d.dead, e.Name)
		}
		return nil
	})
}

// visitInput visits the input in an entry of try/<n> or of a backoff directory, if it has one.
func visitInput(parent disk.Dir, e disk.Entry, visit func(disk.Dir, string)) error {
	if isAttemptRecord(e) {
		return nil
	}
	if !e.Type.IsDir() {
		visit(parent, e.Name)
		return nil
	}
	path, err := findInput(parent, e.Name)
	if path != "" {
		visit(disk.NewTree(parent), workPath(path))
	}
	return ignoreMissing(err) // the attempt has ended
}

// eachAttemptDir visits the directories in try/ and later/. A backoff directory with due 0 represents a
// directory in try/.
func eachAttemptDir(each disk.Dir, visit func(disk.Dir, backoffDir) error) error {
	for _, name := range []string{tryDir, laterDir} {
		err := eachSub(each, name, func(entry string, sub disk.Dir) error {
			s, ok := parseBackoffDir(entry)
			if !ok {
				s = backoffDir{}
				s.tries, _ = strconv.Atoi(entry) // an entry of try/
			}
			return visit(sub, s)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// eachSub visits the subdirectories of try/ or later/.
func eachSub(each disk.Dir, name string, visit func(entry string, sub disk.Dir) error) error {
	return withSub(each, name, func(dir disk.Dir) error {
		return disk.Each(dir, func(e disk.Entry) error {
			if !e.Type.IsDir() {
				return nil
			}
			sub, err := dir.Sub(e.Name, false)
			if err != nil {
				return ignoreMissing(err) // it was empty and has been removed
			}
			return errors.Join(visit(e.Name, sub), sub.Close())
		})
	})
}
