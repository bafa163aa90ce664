package intake

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Count is a number of files and the name of one of them.
type Count struct {
	N      int
	Sample string
	Oldest time.Time // the earliest last-change time of these files; zero if unknown
}

// Stats describes the files in the directory. It is derived from the directory's contents, so the
// next pass corrects any drift.
type Stats struct {
	// Ahead is the number of files that wait in the directory. Files that have not been checked
	// since the last pass count as that pass found them.
	Ahead int
	// Oldest is the time since which the oldest file has been waiting, or zero if there is none.
	Oldest time.Time
	// Waiting counts the files that are not taken yet. Rejected counts the entries that will never
	// be taken and stay in place. Both are indexed by the text of the reason.
	Waiting, Rejected map[string]Count
	// Fallbacks describes the features that are unavailable and what is done instead.
	Fallbacks []string
}

// reason explains why a file is not taken. rejected reports that the cause is permanent.
type reason struct {
	words    string
	rejected bool
}

// maxReasons limits the number of distinct reasons in Stats.
const maxReasons = 64

const otherReasons = "other reasons"

// note records why one name was not taken.
type note struct {
	reason
	at   time.Time // when the file entered this state
	pass uint64    // the last pass that saw the file
	// putBacks counts the consecutive claims that ended with the file back under its name.
	putBacks int
}

// claimFailed reports whether an earlier attempt to claim the file failed.
func (n note) claimFailed() bool {
	return n.rejected || n.putBacks > 0 || strings.HasPrefix(n.words, Unclaimed)
}

// isPending reports whether a reason only delays the next attempt to claim a file.
func (r reason) isPending() bool {
	return r.words == Settling || r.words == Unconfirmed || r.words == Scheduled
}

// asOf returns the reason that applies at the given time. A file that waits too long for its rename
// becomes stuck. The wall clock affects only the reported reason.
func (n note) asOf(now time.Time) reason {
	if n.words == AwaitsRename && !n.at.IsZero() && now.Sub(n.at) >= renamePatience {
		return reason{NotRenamed, true}
	}
	if n.words == AwaitsDirRename && !n.at.IsZero() && now.Sub(n.at) >= dirRenamePatience {
		return reason{DirNotRenamed, true}
	}
	if n.putBacks >= maxPutBacks && (n.isPending() || n.words == HasWriter) {
		return reason{Reclaimed, true}
	}
	return n.reason
}

// notes records why files are not taken. It keeps up to max names, and for further files only the
// counts of the last pass. It is safe for concurrent use.
type notes struct {
	mu        sync.Mutex
	max       int
	pass      uint64 // the current or last pass
	files     map[string]note
	extra     map[reason]int // files beyond max in the last pass
	extraNext map[reason]int // files beyond max in the current pass
	ahead     int            // entries that the pass has not reached
	fallbacks map[string]string
}

func newNotes(max int) notes {
	return notes{max: max, files: map[string]note{}, extraNext: map[reason]int{}, fallbacks: map[string]string{}}
}

// put records why a name is not taken. inPass reports that the pass found the name.
func (ns *notes) put(name string, why reason, at time.Time, inPass bool) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	was, known := ns.files[name]
	if was.claimFailed() && !was.isPending() && was.words != HasWriter && why.isPending() && at.Equal(was.at) {
		why = was.reason // the file has not changed, so the cause holds until the next attempt
	}
	if was.putBacks >= maxPutBacks {
		at = was.at // every claim changes the ctime
	}
	n := note{why, at, ns.pass, was.putBacks}
	if known || len(ns.files) < ns.max {
		ns.files[name] = n
	} else if inPass {
		ns.extraNext[n.asOf(time.Now())]++
	}
}

// seen keeps the note of a name, if it has one, beyond the end of the current pass.
func (ns *notes) seen(name string) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if n, known := ns.files[name]; known {
		n.pass = ns.pass
		ns.files[name] = n
	}
}

// putBack counts a claim that was undone and returns the number of consecutive ones.
func (ns *notes) putBack(name string) int {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	n, known := ns.files[name]
	if known {
		n.putBacks++
		ns.files[name] = n
	}
	return n.putBacks
}

// forgetUnlessFailed is forget, but keeps the note of a file whose last claim failed.
func (ns *notes) forgetUnlessFailed(name string) (kept bool) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if kept = ns.files[name].claimFailed(); !kept {
		delete(ns.files, name)
	}
	return kept
}

// forget drops a name that was taken or is gone.
func (ns *notes) forget(name string) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	delete(ns.files, name)
}

// passBegins and passEnds bracket a pass. passEnds drops the notes of names that the pass did not
// see.
func (ns *notes) passBegins() {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.pass++
	ns.extraNext = map[reason]int{}
}

func (ns *notes) passEnds() {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.ahead = 0
	ns.extra, ns.extraNext = ns.extraNext, map[reason]int{}
	maps.DeleteFunc(ns.files, func(_ string, n note) bool { return n.pass != ns.pass })
}

// of returns the current reason for a name. The reason is empty if there is no note.
func (ns *notes) of(name string) (why reason, since time.Time) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	n := ns.files[name]
	return n.asOf(time.Now()), n.at
}

func (ns *notes) setAhead(n int) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.ahead = n
}

// fallback records an unavailable feature and reports whether its description changed.
func (ns *notes) fallback(what, words string) bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	news := ns.fallbacks[what] != words
	ns.fallbacks[what] = words
	return news
}

func (ns *notes) stats(now time.Time) Stats {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	s := Stats{Ahead: ns.ahead, Waiting: map[string]Count{}, Rejected: map[string]Count{}, Fallbacks: slices.Sorted(maps.Values(ns.fallbacks))}
	for name, n := range ns.files {
		why := n.asOf(now)
		s.add(why, Count{1, name, n.at})
		if !why.rejected {
			s.Oldest = earlier(s.Oldest, n.at)
		}
	}
	for why, n := range ns.extra {
		s.add(why, Count{N: n})
	}
	for _, c := range s.Waiting {
		s.Ahead += c.N
	}
	return s
}

// add counts files that stay for the same reason.
func (s *Stats) add(why reason, c Count) {
	to := s.Waiting
	if why.rejected {
		to = s.Rejected
	}
	if _, ok := to[why.words]; !ok && len(to) >= maxReasons {
		why.words = otherReasons
	}
	was := to[why.words]
	if c.Sample == "" || was.Sample != "" && was.Sample < c.Sample {
		c.Sample = was.Sample
	}
	to[why.words] = Count{was.N + c.N, c.Sample, earlier(was.Oldest, c.Oldest)}
}

// earlier returns the earlier of two times, ignoring a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
