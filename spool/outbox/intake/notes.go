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
	Oldest time.Time // when the first of them changed last; zero when that is not known
}

// Stats are derived from what lies in the directory, not counted up: numbers that
// drift are corrected by the next pass.
type Stats struct {
	// Ahead files wait in the directory, as of now; what nobody looked at since
	// the last pass is as the pass saw it.
	Ahead int
	// Oldest is since when the first of them waits; zero when none does.
	Oldest time.Time
	// Waiting tells why files are not taken, Rejected what will never be
	// taken and stays where it is. The keys are reasons in words.
	Waiting, Rejected map[string]Count
	// Fallbacks tells in words what does not work here and what is done instead.
	Fallbacks []string
}

// reason is why a file is not taken, in words, and whether it never will be.
type reason struct {
	words    string
	rejected bool
}

// maxReasons bounds how many different reasons are told apart.
const maxReasons = 64

const otherReasons = "other reasons"

// note is why one name was not taken.
type note struct {
	reason
	at   time.Time // since when the file has been like this
	pass uint64    // that saw it last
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

// asOf gives the reason as it counts at a time: who waits too long to be renamed is stuck.
// The times are those of the wall clock, which decides about these words alone.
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

// notes keeps why files are not taken: by name up to a bound, beyond it as bare
// numbers of the last pass. Safe for concurrent use.
type notes struct {
	mu        sync.Mutex
	max       int
	pass      uint64 // the one under way or the last one
	files     map[string]note
	extra     map[reason]int // of the last pass
	extraNext map[reason]int // of the pass under way
	ahead     int            // entries the pass has not come to
	fallbacks map[string]string
}

func newNotes(max int) notes {
	return notes{max: max, files: map[string]note{}, extraNext: map[reason]int{}, fallbacks: map[string]string{}}
}

// put notes why a name is not taken. inPass says that the pass came by it.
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

// passBegins and passEnds stand around a pass: what it did not see is dropped.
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

// of gives the reason of one name as it counts now, with no words when there is none.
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

// fallback notes what does not work here and reports whether that is news.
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

// add counts files that stay for one reason.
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

// earlier returns the earlier of two times, of which one that is zero is not known.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
