package each

import (
	"cmp"
	"container/heap"
	"math"
	"regexp"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
)

// noNumber is higher than the number of any file.
const noNumber = math.MaxUint64

// numberedFile is a file of a numbered inbox.
type numberedFile struct {
	number uint64
	name   string // with the number
	key    string // the ordering key
	sender string // "" unless the ordering key depends on it
}

// parseNumbered returns the number and the ordering key of a name. The key is the first group of the
// pattern, or the whole match if it has no group. It is "" without a pattern or without a match.
func parseNumbered(name string, pattern *regexp.Regexp) (numberedFile, bool) {
	number, bare, ok := spool.SplitNumberedName(name)
	f := numberedFile{number: number, name: name}
	if ok && pattern != nil {
		if match := pattern.FindStringSubmatch(bare); match != nil {
			f.key = match[min(1, len(match)-1)]
		}
	}
	return f, ok
}

func byNumber(a, b numberedFile) int {
	if a.number != b.number {
		return cmp.Compare(a.number, b.number)
	}
	return cmp.Compare(a.name, b.name)
}

// failedByKey records the failed files, which block the later files with their key.
type failedByKey struct {
	later map[string][]numberedFile // the files in backoff by key, in ascending order
	dead  map[string]numberedFile   // the first dead letter by key
}

func newFailedByKey() failedByKey {
	return failedByKey{later: map[string][]numberedFile{}, dead: map[string]numberedFile{}}
}

func (h failedByKey) addLater(f numberedFile) {
	at, _ := slices.BinarySearchFunc(h.later[f.key], f, byNumber)
	h.later[f.key] = slices.Insert(h.later[f.key], at, f)
}

func (h failedByKey) removeLater(f numberedFile) {
	if at, found := slices.BinarySearchFunc(h.later[f.key], f, byNumber); found {
		h.later[f.key] = slices.Delete(h.later[f.key], at, at+1)
	}
	if len(h.later[f.key]) == 0 {
		delete(h.later, f.key)
	}
}

func (h failedByKey) addDead(f numberedFile) {
	if first, ok := h.dead[f.key]; !ok || f.number < first.number {
		h.dead[f.key] = f
	}
}

// first returns the first failed file with a key. Its number is noNumber if there is none.
func (h failedByKey) first(key string) (f numberedFile, isDead bool) {
	f.number = noNumber
	if later := h.later[key]; len(later) > 0 {
		f = later[0]
	}
	if dead, ok := h.dead[key]; ok && dead.number <= f.number {
		return dead, true
	}
	return f, false
}

// blockedFrom returns the number from which the files with a key are blocked.
func (h failedByKey) blockedFrom(key string) uint64 {
	f, _ := h.first(key)
	return f.number
}

// keyQueue describes the files in the inbox that have one key. It keeps the names of the first files
// and only counts the others.
type keyQueue struct {
	files       []numberedFile // in ascending order, without a gap, and all below omittedFrom
	omitted     int
	omittedFrom uint64 // the lowest number that is only counted, or noNumber
}

// firstNumber returns the lowest number of the files, including the omitted ones, or noNumber.
func (q *keyQueue) firstNumber() uint64 {
	if len(q.files) == 0 {
		return q.omittedFrom
	}
	return min(q.files[0].number, q.omittedFrom)
}

func (q *keyQueue) omit(f numberedFile) {
	q.omitted++
	q.omittedFrom = min(q.omittedFrom, f.number)
}

// sequence decides which file of a numbered inbox may run next. It does no I/O, and one goroutine
// owns it. Its lookahead holds a bounded number of names, and none that are blocked.
type sequence struct {
	failedByKey
	running map[string]string // the name of the file that has an attempt, by key
	limit   int               // the capacity of the lookahead; one key may use a quarter of it

	queues map[string]*keyQueue
	size   int      // the number of names in queues
	cutoff uint64   // the lowest number that did not fit into the lookahead, or noNumber
	heads  fileHeap // the first file of each keyQueue that may run; it also has outdated entries
	// exhausted is set when a file that may run is missing from the lookahead.
	exhausted bool
}

func newSequence(limit int) *sequence {
	s := &sequence{failedByKey: newFailedByKey(), running: map[string]string{}, limit: limit}
	s.reset()
	return s
}

// reset empties the lookahead.
func (s *sequence) reset() {
	s.queues = map[string]*keyQueue{}
	s.size = 0
	s.cutoff = noNumber
	s.heads = nil
	s.exhausted = false
}

func (s *sequence) queueOf(key string) *keyQueue {
	if s.queues[key] == nil {
		s.queues[key] = &keyQueue{omittedFrom: noNumber}
	}
	return s.queues[key]
}

// isOutside reports whether a file is beyond the part of its key that the lookahead holds.
func (s *sequence) isOutside(f numberedFile) bool {
	if f.number >= s.cutoff || f.number >= s.blockedFrom(f.key) {
		return true
	}
	q := s.queues[f.key]
	return q != nil && f.number >= q.omittedFrom
}

// omit counts a file that is outside the lookahead. Only a blocked key gets a keyQueue for that purpose.
func (s *sequence) omit(f numberedFile) {
	if s.queues[f.key] != nil || s.blockedFrom(f.key) != noNumber {
		s.queueOf(f.key).omit(f)
	}
}

// add adds a file whose number is not lower than the number of any file in the lookahead.
func (s *sequence) add(f numberedFile) {
	if s.size >= s.limit {
		s.cutoff = min(s.cutoff, f.number)
	}
	q := s.queues[f.key]
	hasUsedItsQuarter := q != nil && len(q.files) >= max(1, s.limit/4)
	if hasUsedItsQuarter || s.isOutside(f) {
		s.omit(f)
		return
	}
	q = s.queueOf(f.key)
	q.files = append(q.files, f)
	s.size++
	if len(q.files) == 1 {
		heap.Push(&s.heads, f)
	}
}

// merge adds files with any numbers, and evicts the highest if the lookahead overflows.
func (s *sequence) merge(files []numberedFile) {
	for key, q := range s.queues {
		files = append(files, q.files...)
		q.files = nil
		if q.omitted == 0 {
			delete(s.queues, key)
		}
	}
	slices.SortFunc(files, byNumber)
	s.size = 0
	s.heads = nil
	for _, f := range files {
		s.add(f)
	}
}

// accountsFor reports whether a file in the inbox is in the lookahead or is rightly outside it. It
// returns false for a dead letter that was retried.
func (s *sequence) accountsFor(f numberedFile) bool {
	if f.number == s.blockedFrom(f.key) {
		return false
	}
	if q := s.queues[f.key]; q != nil {
		if _, found := slices.BinarySearchFunc(q.files, f, byNumber); found {
			return true
		}
	}
	return s.isOutside(f)
}

// peek returns the file with the lowest number that may run.
func (s *sequence) peek() (numberedFile, bool) {
	for len(s.heads) > 0 {
		f := s.heads[0]
		q := s.queues[f.key]
		isStillFirst := q != nil && len(q.files) > 0 && q.files[0] == f
		if isStillFirst && s.running[f.key] == "" {
			return f, true
		}
		heap.Pop(&s.heads)
	}
	if s.cutoff != noNumber && s.size <= s.limit/2 { // files were left out, and the lookahead has capacity for them now
		s.exhausted = true
	}
	return numberedFile{}, false
}

// start removes the file that peek has returned. The caller must call finish for its key.
func (s *sequence) start(f numberedFile) {
	q := s.queues[f.key]
	q.files[0] = numberedFile{}
	q.files = q.files[1:]
	s.size--
	s.running[f.key] = f.name
}

// mayRetry reports whether a file that has left its backoff is the first one with its key.
func (s *sequence) mayRetry(f numberedFile) bool {
	if q := s.queues[f.key]; q != nil && q.firstNumber() < f.number { // an earlier file is in the inbox
		return false
	}
	return s.running[f.key] == "" && s.blockedFrom(f.key) >= f.number
}

// finish ends the attempt of a key. If the file has failed, it must already be in failedByKey.
func (s *sequence) finish(key string) {
	delete(s.running, key)
	q := s.queues[key]
	blockedFrom := s.blockedFrom(key)
	if q == nil {
		return
	}
	for last := len(q.files) - 1; last >= 0 && q.files[last].number >= blockedFrom; last-- {
		q.omit(q.files[last])
		q.files = q.files[:last]
		s.size--
	}
	switch {
	case len(q.files) > 0:
		heap.Push(&s.heads, q.files[0])
	case q.omitted == 0:
		delete(s.queues, key)
	default:
		q.files = nil
		if q.omittedFrom < min(blockedFrom, s.cutoff) { // the next file of this key may run, but its name is unknown
			s.exhausted = true
		}
	}
}

// isCheapToCount reports whether so few keys have failed that blockedKeys may be called for every file.
func (h failedByKey) isCheapToCount() bool { return len(h.later)+len(h.dead) <= 1000 }

// blockedKeys summarizes the keys that have files waiting behind a failed file.
func (s *sequence) blockedKeys() (retrying, dead BlockedKeys) {
	count := func(key string) {
		q := s.queues[key]
		if q == nil || q.omitted == 0 {
			return
		}
		if f, isDead := s.first(key); isDead {
			dead.add(f, q.omitted)
		} else {
			retrying.add(f, q.omitted)
		}
	}
	for key := range s.dead {
		count(key)
	}
	for key := range s.later {
		if _, counted := s.dead[key]; !counted {
			count(key)
		}
	}
	return retrying, dead
}

// fileHeap implements heap.Interface. The file with the lowest number is first.
type fileHeap []numberedFile

func (h fileHeap) Len() int           { return len(h) }
func (h fileHeap) Less(i, j int) bool { return byNumber(h[i], h[j]) < 0 }
func (h fileHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *fileHeap) Push(f any)        { *h = append(*h, f.(numberedFile)) }

func (h *fileHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
