package inbox

import (
	"cmp"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// maxObstacles limits the obstacles that an inbox remembers. The files for further obstacles are rejected too.
	maxObstacles = 64
	// obstacleAge is how long an obstacle is reported after its last rejection. Senders may retry such files
	// rarely or never, and the inbox does not learn that a sender has excluded them.
	obstacleAge = 24 * time.Hour
)

// Obstacle is a file or directory in the inbox because of which files were rejected with spool.ErrUnwritable.
type Obstacle struct {
	Path           string // absolute
	Reason, Remedy string
}

// obstacleSet finds and remembers the obstacles of an inbox. Safe for concurrent use.
type obstacleSet struct {
	cfg  *Config
	dirs *dirs

	mu    sync.Mutex               // never held while the disk is used
	known map[string]knownObstacle // by obstacle.path
}

type knownObstacle struct {
	obstacle
	rejected string // the path of the last rejected file
	at       time.Time
}

// explain turns a disk error at a path into a *spool.UnwritableError if an obstacle has caused it. It returns any other
// error unchanged.
func (s *obstacleSet) explain(path string, err error) error {
	if !isDiskFailure(err) {
		return err
	}
	errno, _ := errors.AsType[syscall.Errno](err)
	found, ok := s.dirs.findObstacle(path, errno)
	if !ok {
		return err
	}
	return s.reject(path, found)
}

// check rejects a file before its content is transferred, if a known obstacle is still in its way.
func (s *obstacleSet) check(path string) error {
	if spool.IsDirectory(path) || !s.isBelowKnown(path) { // an existing directory needs no write access
		return nil
	}
	if seen, _ := s.dirs.inspect(path); seen.isVisible && s.dirs.isWritable() {
		return s.reject(path, seen)
	}
	return nil
}

func (s *obstacleSet) isBelowKnown(path string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for dir := range s.known {
		if strings.HasPrefix(path, dir+"/") {
			return true
		}
	}
	return false
}

func (s *obstacleSet) reject(path string, o obstacle) error {
	s.remember(knownObstacle{obstacle: o, rejected: path, at: s.cfg.seams.now()})
	return o.forSender(s.cfg.BySender)
}

func (s *obstacleSet) remember(k knownObstacle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known == nil {
		s.known = map[string]knownObstacle{}
	}
	if _, isKnown := s.known[k.path]; isKnown || len(s.known) < maxObstacles {
		s.known[k.path] = k
	}
}

// recordPublished forgets the obstacles whose repair only a published file can show.
func (s *obstacleSet) recordPublished(published string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, entry := range [...]string{published, path.Dir(published)} {
		if !s.known[entry].isVisible {
			delete(s.known, entry)
		}
	}
}

// recheck forgets the obstacles that are repaired or outdated. A partial repair may reveal another obstacle.
func (s *obstacleSet) recheck() {
	for _, k := range s.sorted() {
		if s.cfg.seams.now().Sub(k.at) > obstacleAge {
			s.forget(k.path)
			continue
		}
		if !k.isVisible {
			continue
		}
		seen, _ := s.dirs.inspect(k.rejected)
		if seen.path != k.path {
			s.forget(k.path)
		}
		if seen.isVisible {
			k.obstacle = seen
			s.remember(k)
		}
	}
}

func (s *obstacleSet) forget(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.known, path)
}

func (s *obstacleSet) sorted() []knownObstacle {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.known), func(a, b knownObstacle) int { return cmp.Compare(a.path, b.path) })
}

// Obstacles returns the entries because of which files were rejected, sorted by path. An entry is listed until the inbox
// notices its repair, and at most for a day after the last rejection. Obstacles does not block.
func (in *Inbox) Obstacles() (all []Obstacle) {
	for _, k := range in.obstacles.sorted() {
		all = append(all, k.forOperator(in.cfg.Dir))
	}
	return all
}
