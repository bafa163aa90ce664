package each

import (
	"cmp"
	"container/list"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

const (
	// outageFiles is the number of different files that a server must reject, without accepting one, for
	// all files to pause. That many attempts then follow each pause. It keeps a server that rejects
	// everything from receiving the whole backlog, and lets a good file pass a run of bad ones.
	outageFiles = 32
	// maxFailedFiles bounds the memory for failed uploads. A further file is not reported, and uses up
	// no attempt for a rejection until another file is removed.
	maxFailedFiles = 1 << 16
)

// failedFiles tracks the files that wait for another attempt. For uploads, it collects the evidence on whether a
// rejection is due to the file or the server. The file is at fault if the server rejects it, then
// accepts another file, and then rejects it again. It is safe for concurrent use.
type failedFiles struct {
	probing sync.Mutex // held during a probe, and locked before mu

	mu       sync.Mutex               // guards what follows
	byAge    list.List                // of *failedFile, the oldest first
	files    map[string]*list.Element // by path
	accepted time.Time                // when the latest upload that the server has accepted began
	// rejections and rejectedFiles count the undecided rejections since then, and their files.
	rejections, rejectedFiles int
}

func newFailedFiles() *failedFiles { return &failedFiles{files: map[string]*list.Element{}} }

type failedFile struct {
	path       string
	since      time.Time
	failure    *remote.Failure
	lastLine   string
	rejectedAt time.Time // zero unless failure.MayConcernFile
}

// suspicion says how strongly an undecided rejection suggests that the server is at fault.
type suspicion int

const (
	rejectedOnce  suspicion = iota
	rejectedAgain           // the server has accepted nothing since it last rejected this file
	rejectsAll              // see outageFiles
)

// recordAccepted records that the server has accepted an upload. Only its start counts, because a server
// that has begun to reject everything may still finish the running uploads.
func (u *failedFiles) recordAccepted(began time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if began.After(u.accepted) {
		u.accepted = began
		u.rejections = 0
		u.rejectedFiles = 0
	}
}

// acceptedSinceRejection reports whether the server has rejected the file and has accepted another one
// since. If no other file has been accepted, it probes the server. The caller must ask before the upload:
// a server that recovers just after a rejection would otherwise put the blame on the file.
func (u *failedFiles) acceptedSinceRejection(ctx context.Context, path string, to remote.Destination) bool {
	wasRejected, hasEvidence := u.evidence(path)
	prober, canProbe := to.(remote.Prober)
	if !wasRejected || hasEvidence || !canProbe {
		return hasEvidence
	}
	u.probing.Lock()
	defer u.probing.Unlock()
	if _, hasEvidence = u.evidence(path); hasEvidence { // from the probe of another attempt
		return true
	}
	began := time.Now()
	if prober.Probe(ctx) != nil { // the upload that follows reports the state of the server
		return false
	}
	u.recordAccepted(began)
	return true
}

func (u *failedFiles) evidence(path string) (wasRejected, acceptedSince bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	var at time.Time
	if e := u.files[path]; e != nil {
		at = e.Value.(*failedFile).rejectedAt
	}
	return !at.IsZero(), !at.IsZero() && u.accepted.After(at)
}

// isRepeat returns Result.IsRepeat for a result that is not recorded yet.
func (u *failedFiles) isRepeat(res Result) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	e := u.files[res.Name]
	return res.isUndecided && e != nil && e.Value.(*failedFile).failure.Reason == res.failure.Reason
}

// record records the result of an upload. The suspicion applies only to an undecided result.
func (u *failedFiles) record(res Result) (s suspicion, changed bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if res.Outcome != Retry || res.failure == nil {
		e := u.files[res.Name]
		if e != nil {
			delete(u.files, u.byAge.Remove(e).(*failedFile).path)
		}
		return s, e != nil
	}
	f := u.entryLocked(res.Name)
	last := *f
	f.lastLine = res.lastLine
	f.failure = res.failure
	f.rejectedAt = time.Time{}
	if res.failure.MayConcernFile {
		f.rejectedAt = time.Now()
	}
	if !res.isUndecided {
		return s, true
	}
	if last.rejectedAt.After(u.accepted) {
		s = rejectedAgain
	} else {
		u.rejectedFiles++
	}
	u.rejections++
	if u.rejectedFiles >= outageFiles && u.rejections >= outageFiles {
		s = rejectsAll
		u.rejections = 0
	}
	return s, true
}

func (u *failedFiles) paths() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Keys(u.files))
}

// forgetAll forgets the files, and reports whether there were any.
func (u *failedFiles) forgetAll() (changed bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	changed = len(u.files) > 0
	clear(u.files)
	u.byAge.Init()
	return changed
}

func (u *failedFiles) status() RetryStatus {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.files) == 0 {
		return RetryStatus{}
	}
	f := u.byAge.Front().Value.(*failedFile)
	return RetryStatus{
		Files:    len(u.files),
		Oldest:   connector.Truncate(f.path, maxRetryTextBytes),
		Since:    f.since.Unix(),
		LastLine: f.lastLine,
		Reason:   connector.Truncate(f.failure.Reason, maxRetryTextBytes),
		Remedy:   connector.Truncate(f.failure.Remedy, maxRetryTextBytes),
	}
}

// entryLocked returns the entry of a file, which it adds unless maxFailedFiles is reached.
func (u *failedFiles) entryLocked(path string) *failedFile {
	if e := u.files[path]; e != nil {
		return e.Value.(*failedFile)
	}
	f := &failedFile{path: path, since: time.Now(), failure: failedBeforeStart}
	if len(u.files) < maxFailedFiles {
		u.files[path] = u.byAge.PushBack(f)
	}
	return f
}

// add adds files that an earlier process has put in backoff. They first failed at the given times.
func (u *failedFiles) add(since map[string]time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	oldestFirst := func(a, b string) int { return cmp.Or(since[a].Compare(since[b]), cmp.Compare(a, b)) }
	for _, path := range slices.SortedFunc(maps.Keys(since), oldestFirst) {
		u.entryLocked(path).since = since[path]
	}
}

// failedBeforeStart stands for the failure of a file that an earlier process has put in backoff.
var failedBeforeStart = &remote.Failure{
	Reason: "its last attempt was interrupted or failed before `each` was restarted",
	Remedy: "wait for the next attempt, which is due now",
}
