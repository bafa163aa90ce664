package inbox

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// nameReservation is how long the name of a recalled file stays unused if a consumer may be reading the file in place.
// That consumer will remove the name, and a new file with that name would then count as processed.
const nameReservation = time.Hour

// reservedNames keeps these reservations in memory and in reservedDir. It is safe for concurrent use.
type reservedNames struct {
	dirs *dirs
	now  func() time.Time

	mu     sync.Mutex
	byPath map[string]reservation
}

type reservation struct {
	until time.Time
	// digest is the content of the recalled file, which may return under its name. A restart forgets it.
	digest spool.Digest
}

func (n *reservedNames) add(path string, r reservation) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !r.until.Before(n.byPath[path].until) {
		n.byPath[path] = r
	}
}

// releaseFor ends the reservation of a path if the file with this content has returned.
func (n *reservedNames) releaseFor(path string, digest spool.Digest) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.byPath[path].digest == digest {
		delete(n.byPath, path)
	}
}

func (n *reservedNames) has(path string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, isReserved := n.byPath[path]
	return isReserved
}

func (n *reservedNames) forgetEnded(now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.byPath, func(_ string, r reservation) bool { return now.After(r.until) })
}

// reservedDir is the directory in .relay that keeps the reserved names of removed files, because their consumer outlives a
// restart of the node. Each removal writes one file, <end as a Unix time>.<random>, in which NUL bytes separate the paths.
const reservedDir = "reserved"

// maxReservedBytes exceeds the paths of one removal.
const maxReservedBytes = 4 << 20

// reserve reserves the names of files that are about to be removed.
func (n *reservedNames) reserve(rows []row) error {
	until := n.now().Add(nameReservation)
	paths := make([]string, len(rows))
	for i, r := range rows {
		paths[i] = r.publishedAs
		n.add(r.publishedAs, reservation{until: until, digest: r.digest})
	}
	d, err := n.dirs.relay.Sub(reservedDir, true)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	f, err := d.Create(fmt.Sprintf("%d.%s", until.Unix(), rand.Text()), 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte(strings.Join(paths, "\x00"))) // needs no sync, because a power cut ends the consumer too
	return errors.Join(err, f.Close())
}

// load reserves the stored names.
func (n *reservedNames) load() error {
	return n.eachStored(func(d disk.Dir, name string, until time.Time) error {
		paths, err := disk.ReadSmall(d, name, maxReservedBytes)
		for path := range strings.SplitSeq(string(paths), "\x00") {
			n.add(path, reservation{until: until})
		}
		return err
	})
}

// expire ends the reservations that are due.
func (n *reservedNames) expire() {
	now := n.now()
	n.forgetEnded(now)
	_ = n.eachStored(func(d disk.Dir, name string, until time.Time) error { // the next call tries again
		if now.After(until) {
			return d.Remove(name)
		}
		return nil
	})
}

func (n *reservedNames) eachStored(visit func(d disk.Dir, name string, until time.Time) error) error {
	d, err := n.dirs.relay.Sub(reservedDir, false)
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
