package inbox

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// nameReservation is how long the name of a withdrawn file stays unused, so that the file can return. It outlasts the
// file's removal if a consumer may be reading the file in place. That consumer will remove the name, and a new file with
// that name would then count as processed.
const nameReservation = time.Hour

// withdrawals lists the withdrawn files of an inbox. Recovery rebuilds the list from stage/. It is safe for
// concurrent use, and the zero value is empty.
type withdrawals struct {
	// moving is locked while files are withdrawn, restored or removed, and read-locked while their states are
	// read. It is acquired before publisher.workMu.
	moving sync.RWMutex

	mu       sync.Mutex // guards the fields below
	files    map[itemKey]withdrawal
	reserved map[string]reservation // by path
}

type withdrawal struct {
	state   spool.ProcessingState // ProcessingWithdrawn or ProcessingWithdrawnInDoubt
	until   time.Time             // when the inbox restores the file
	failure string                // of the last attempt to restore the file
}

type reservation struct {
	seq   uint64 // of the withdrawn file
	until time.Time
}

// put records or renews a withdrawal, and reserves the file's name.
func (w *withdrawals) put(r row, state spool.ProcessingState, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.files == nil {
		w.files = map[itemKey]withdrawal{}
	}
	w.files[r.key] = withdrawal{state: state, until: now.Add(spool.WithdrawalTime)}
	w.reserveLocked(r.publishedAs, reservation{seq: r.key.id().Seq, until: now.Add(nameReservation)})
}

// reserve reserves the names of files that are no longer known.
func (w *withdrawals) reserve(paths []string, until time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, path := range paths {
		if until.After(w.reserved[path].until) {
			w.reserveLocked(path, reservation{until: until})
		}
	}
}

func (w *withdrawals) reserveLocked(path string, r reservation) {
	if w.reserved == nil {
		w.reserved = map[string]reservation{}
	}
	w.reserved[path] = r
}

// postpone records that a file cannot return yet, and makes it overdue.
func (w *withdrawals) postpone(r row, cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	failure := r.publishedAs + ": " + disk.RootCauseText(cause)
	w.files[r.key] = withdrawal{state: spool.ProcessingWithdrawnInDoubt, failure: failure}
}

// failures returns the sorted reasons why files cannot return.
func (w *withdrawals) failures() (reasons []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, file := range w.files {
		if file.failure != "" {
			reasons = append(reasons, file.failure)
		}
	}
	slices.Sort(reasons)
	return reasons
}

func (w *withdrawals) keys() []itemKey {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.files))
}

func (w *withdrawals) delete(k itemKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.files, k)
}

func (w *withdrawals) stateOf(k itemKey) (state spool.ProcessingState, isWithdrawn bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	file, isWithdrawn := w.files[k]
	return file.state, isWithdrawn
}

// overdue returns the files whose senders have not renewed the withdrawal in time.
func (w *withdrawals) overdue(now time.Time) (keys []itemKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for k, file := range w.files {
		if !now.Before(file.until) {
			keys = append(keys, k)
		}
	}
	return keys
}

// dropPassing deletes the watermarks that would pass a withdrawn file. Their senders repeat them.
func (w *withdrawals) dropPassing(watermarks map[epochKey]uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for k := range w.files {
		if watermarks[k.epoch()] >= k.id().Seq {
			delete(watermarks, k.epoch())
		}
	}
}

// releaseName ends the reservation of a path if it belongs to this file.
func (w *withdrawals) releaseName(path string, k itemKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if k.kind == keyItem && w.reserved[path].seq == k.id().Seq {
		delete(w.reserved, path)
	}
}

func (w *withdrawals) isReserved(path string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, isReserved := w.reserved[path]
	return isReserved
}

func (w *withdrawals) expireNames(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.reserved, func(_ string, r reservation) bool { return now.After(r.until) })
}

// reservedDir is the directory in .relay that keeps the reserved names of removed files, because their consumer outlives a
// restart of the node. Each removal writes one file, <end as a Unix time>.<random>, in which NUL bytes separate the paths.
const reservedDir = "reserved"

// maxReservedBytes exceeds the paths of one removal.
const maxReservedBytes = 4 << 20

// storeReservations stores the names of files that are about to be removed.
func (in *Inbox) storeReservations(files []Publication) error {
	paths := make([]string, len(files))
	for i, f := range files {
		paths[i] = f.PublishedAs
	}
	d, err := in.dirs.relay.Sub(reservedDir, true)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	f, err := d.Create(fmt.Sprintf("%d.%s", in.cfg.seams.now().Add(nameReservation).Unix(), rand.Text()), 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte(strings.Join(paths, "\x00"))) // needs no sync, because a power cut ends the consumer too
	return errors.Join(err, f.Close())
}

// loadReservations reserves the stored names.
func (in *Inbox) loadReservations() error {
	return in.eachReservation(func(d disk.Dir, name string, until time.Time) error {
		paths, err := disk.ReadSmall(d, name, maxReservedBytes)
		in.withdrawals.reserve(strings.Split(string(paths), "\x00"), until)
		return err
	})
}

// expireReservations ends the reservations that are due.
func (in *Inbox) expireReservations(now time.Time) {
	in.withdrawals.expireNames(now)
	if !in.cfg.Worker {
		return
	}
	_ = in.eachReservation(func(d disk.Dir, name string, until time.Time) error { // the next call tries again
		if now.After(until) {
			return d.Remove(name)
		}
		return nil
	})
}

func (in *Inbox) eachReservation(visit func(d disk.Dir, name string, until time.Time) error) error {
	d, err := in.dirs.relay.Sub(reservedDir, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	return disk.Each(d, func(e disk.Entry) error {
		end, _, _ := strings.Cut(e.Name, ".")
		seconds, err := strconv.ParseInt(end, 10, 64)
		if err != nil {
			return nil // another program's file
		}
		return visit(d, e.Name, time.Unix(seconds, 0))
	})
}
