package intake

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// Count is a number of files and the name of one of them.
type Count struct {
	N      int
	Sample string
	Oldest time.Time // the earliest last-change time of these files; zero if unknown
}

// Plus returns the count of both groups of files. The sample does not depend on their order.
func (c Count) Plus(other Count) Count {
	if c.Sample == "" || (other.Sample != "" && other.Sample < c.Sample) {
		c.Sample = other.Sample
	}
	return Count{c.N + other.N, c.Sample, earlier(c.Oldest, other.Oldest)}
}

// Stats describes the files in the directory. It is derived from the directory's contents, so the
// next pass corrects any drift.
type Stats struct {
	// Unclaimed is the number of files that wait in the directory. Files that have not been checked
	// since the last pass count as that pass found them.
	Unclaimed int
	// Oldest is the time since which the oldest file has been waiting, or zero if there is none.
	Oldest time.Time
	// Waiting counts the files that are not taken yet. Rejected counts the entries that will never
	// be taken and stay in place.
	Waiting, Rejected map[Reason]Count
	// ToGoBytes is the size of the checked files whose outcome is ToGo.
	ToGoBytes int64
	// IsCounted is false until a pass has ended, and while a backlog holds up a later pass.
	IsCounted bool
	// LeftOut counts the entries that the last complete pass has left out. A directory counts once.
	LeftOut map[Reason]Count
	// Fallbacks describes the features that are unavailable and what is done instead.
	Fallbacks []string
}

// maxReasons limits the number of distinct reasons in Stats.
const maxReasons = 64

// otherReasons stands for the reasons beyond maxReasons.
func otherReasons(isRejected bool) Reason {
	const text = "other reasons"
	if isRejected {
		return rejected("other", text, remedyInvalidEntry)
	}
	return Unrouted(text)
}

// reasonRecord records why one name was not taken.
type reasonRecord struct {
	Reason
	// at is usually the file's last change, or when this version was first seen if the volume has no change times.
	// It is zero if unknown.
	at      time.Time
	version fileVersion
	pass    uint64 // the last pass that saw the file
	// putBacks counts the consecutive claims that ended with the file back under its name.
	putBacks int
	// busySince is when the Finder first saw that the file is being written. It is zero for other reasons.
	busySince time.Time
	busyFor   time.Duration // from then until the last check
}

// claimFailed reports whether an earlier attempt to claim the file failed.
func (n reasonRecord) claimFailed() bool {
	return n.Rejected || n.putBacks > 0 || n.Kind == failedClaim
}

// explainsFailure reports whether the reason is the cause of a failed claim, rather than a wait for the next attempt.
func (n reasonRecord) explainsFailure() bool {
	return n.claimFailed() && !n.isPending() && n.Reason != HasWriter
}

// isPending reports whether a reason only delays the next attempt to claim a file.
func (r Reason) isPending() bool {
	return slices.Contains([]Reason{Settling, Resting, Unconfirmed, Scheduled}, r)
}

// asOf returns the reason that applies at the given time. A file that waits too long for its rename
// becomes stuck. The wall clock affects only the reported reason.
func (n reasonRecord) asOf(now time.Time) Reason {
	if n.Reason == AwaitsRename && !n.at.IsZero() && now.Sub(n.at) >= renameTimeout {
		return NotRenamed
	}
	if n.Reason == AwaitsDirRename && !n.at.IsZero() && now.Sub(n.at) >= dirRenameTimeout {
		return DirNotRenamed
	}
	if n.putBacks >= maxPutBacks && (n.isPending() || n.Reason == HasWriter) {
		return Reclaimed
	}
	return n.Reason
}

// reasonRecords records why files are not taken. It keeps up to max names, and for further files only the
// counts of the last pass. It is safe for concurrent use.
type reasonRecords struct {
	mu          sync.Mutex
	max         int
	pass        uint64 // the current or last pass
	files       map[string]reasonRecord
	extra       map[Reason]int   // files beyond max in the last pass
	extraNext   map[Reason]int   // files beyond max in the current pass
	leftOut     map[Reason]Count // in the last pass
	leftOutNext map[Reason]Count // in the current pass
	ahead       int              // entries that the pass has not reached
	blocker     string           // the file of an ordered directory that holds back the ahead entries; "" for none
	isCounted   bool
	fallbacks   map[string]string // descriptions, by feature
}

func newReasonRecords(max int) reasonRecords {
	return reasonRecords{
		max:       max,
		leftOut:   map[Reason]Count{},
		files:     map[string]reasonRecord{},
		extraNext: map[Reason]int{},
		fallbacks: map[string]string{},
	}
}

// put records why a name is not taken. inPass reports that the pass found the name.
func (rs *reasonRecords) put(name string, n reasonRecord, inPass bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	was, known := rs.files[name]
	if was.explainsFailure() && n.isPending() && n.at.Equal(was.at) {
		n.Reason = was.Reason // the file has not changed, so the cause holds until the next attempt
	}
	if was.putBacks >= maxPutBacks {
		n.at = was.at // every claim changes the ctime
	}
	n.version = cmp.Or(n.version, was.version)
	n.pass = rs.pass
	n.putBacks = was.putBacks
	if n.IsUnfinished() {
		n.busySince = earlier(was.busySince, time.Now())
		n.busyFor = time.Since(n.busySince)
	}
	if known || len(rs.files) < rs.max {
		rs.files[name] = n
	} else if inPass {
		rs.extraNext[n.asOf(time.Now())]++
	}
}

// failedNames returns the recorded entries whose outcome is [Failed].
func (rs *reasonRecords) failedNames() (names []string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	now := time.Now()
	for name, n := range rs.files {
		if n.asOf(now).Outcome() == Failed {
			names = append(names, name)
		}
	}
	return names
}

// firstSeen returns the time in the record of this version of a file, or else the present time.
func (rs *reasonRecords) firstSeen(name string, version fileVersion) time.Time {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if n, known := rs.files[name]; known && n.version == version {
		return n.at
	}
	return time.Now()
}

// countLeftOut counts an entry of the current pass. Such an entry gets no record, because there may be millions.
func (rs *reasonRecords) countLeftOut(name string, why Reason) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.leftOutNext[why] = rs.leftOutNext[why].Plus(Count{N: 1, Sample: name})
}

// restartLeftOut discards the counts of the current pass, which lists the directory again.
func (rs *reasonRecords) restartLeftOut() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.leftOutNext = map[Reason]Count{}
}

// markSeen keeps the record of a name, if it has one, beyond the end of the current pass.
func (rs *reasonRecords) markSeen(name string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if n, known := rs.files[name]; known {
		n.pass = rs.pass
		rs.files[name] = n
	}
}

// countPutBack counts a claim that was undone and returns the number of consecutive ones.
func (rs *reasonRecords) countPutBack(name string) int {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	n, known := rs.files[name]
	if known {
		n.putBacks++
		rs.files[name] = n
	}
	return n.putBacks
}

// forgetUnlessFailed is forget, but keeps the record of a file whose last claim failed.
func (rs *reasonRecords) forgetUnlessFailed(name string) (kept bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if kept = rs.files[name].claimFailed(); !kept {
		delete(rs.files, name)
	}
	return kept
}

// forget drops a name that was taken or is gone.
func (rs *reasonRecords) forget(name string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	delete(rs.files, name)
}

// beginPass and endPass bracket a pass. endPass drops the records of names that the pass did not
// see.
func (rs *reasonRecords) beginPass() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.pass++
	rs.leftOutNext = map[Reason]Count{}
	rs.extraNext = map[Reason]int{}
}

func (rs *reasonRecords) endPass() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.ahead = 0
	rs.leftOut = rs.leftOutNext
	rs.isCounted = true
	rs.extra = rs.extraNext
	rs.extraNext = map[Reason]int{}
	maps.DeleteFunc(rs.files, func(_ string, n reasonRecord) bool { return n.pass != rs.pass })
}

// lookup returns the current reason for a name. The reason is empty if there is no record.
func (rs *reasonRecords) lookup(name string) (why Reason, since time.Time) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	n := rs.files[name]
	return n.asOf(time.Now()), n.at
}

func (rs *reasonRecords) markUncounted() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.isCounted = false
}

func (rs *reasonRecords) setAhead(n int) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.ahead = n
}

// setLine is setAhead for an ordered directory. blocker is the file that holds the n files back, or "".
func (rs *reasonRecords) setLine(blocker string, n int) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.blocker = blocker
	rs.ahead = n
}

// front returns the file that holds back an ordered directory, and its reason. name is "" if none does.
func (rs *reasonRecords) front() (name string, why Reason) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.blocker, rs.files[rs.blocker].Reason
}

// setFallback records an unavailable feature and reports whether its description changed.
func (rs *reasonRecords) setFallback(feature, text string) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	changed := rs.fallbacks[feature] != text
	rs.fallbacks[feature] = text
	return changed
}

func (rs *reasonRecords) stats(now time.Time) Stats {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	s := Stats{
		Unclaimed: rs.ahead,
		Waiting:   map[Reason]Count{},
		Rejected:  map[Reason]Count{},
		Fallbacks: slices.Sorted(maps.Values(rs.fallbacks)),
	}
	s.IsCounted = rs.isCounted
	s.LeftOut = maps.Clone(rs.leftOut)
	for name, n := range rs.files {
		why := n.asOf(now)
		s.add(why, Count{1, name, n.at})
		if why.Outcome() == ToGo {
			s.ToGoBytes += n.version.size
		}
		if !why.Rejected {
			s.Oldest = earlier(s.Oldest, n.at)
		}
	}
	for why, n := range rs.extra {
		s.add(why, Count{N: n})
	}
	if rs.blocker != "" && rs.ahead > 0 {
		s.Unclaimed = 0 // the loop below counts these files as Behind
		s.add(Behind, Count{N: rs.ahead})
	}
	for _, c := range s.Waiting {
		s.Unclaimed += c.N
	}
	return s
}

// add counts files that stay for the same reason.
func (s *Stats) add(why Reason, c Count) {
	to := s.Waiting
	if why.Rejected {
		to = s.Rejected
	}
	if _, ok := to[why]; !ok && len(to) >= maxReasons {
		why = otherReasons(why.Rejected)
	}
	to[why] = to[why].Plus(c)
}

// earlier returns the earlier of two times, ignoring a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
