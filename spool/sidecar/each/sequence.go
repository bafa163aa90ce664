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

// holds records the failed files, which block the later files with their key.
type holds struct {
	later map[string][]numberedFile // the files in backoff by key, in ascending order
	dead  map[string]numberedFile   // the first dead letter by key
}

func newHolds() holds {
	return holds{later: map[string][]numberedFile{}, dead: map[string]numberedFile{}}
}

func (h holds) addLater(f numberedFile) {
	at, _ := slices.BinarySearchFunc(h.later[f.key], f, byNumber)
	h.later[f.key] = slices.Insert(h.later[f.key], at, f)
}

func (h holds) removeLater(f numberedFile) {
	if at, found := slices.BinarySearchFunc(h.later[f.key], f, byNumber); found {
		h.later[f.key] = slices.Delete(h.later[f.key], at, at+1)
	}
	if len(h.later[f.key]) == 0 {
		delete(h.later, f.key)
	}
}

func (h holds) addDead(f numberedFile) {
	if first, ok := h.dead[f.key]; !ok || f.number < first.number {
		h.dead[f.key] = f
	}
}

// first returns the first failed file with a key. Its number is noNumber if there is none.
func (h holds) first(key string) (f numberedFile, isDead bool) {
	f.number = noNumber
	if later := h.later[key]; len(later) > 0 {
		f = later[0]
	}
	if dead, ok := h.dead[key]; ok && dead.number <= f.number {
		return dead, true
	}
	return f, false
}

// barrier returns the number from which the files with a key are blocked.
func (h holds) barrier(key string) uint64 {
	f, _ := h.first(key)
	return f.number
}

// lane describes the files in the inbox that have one key. It keeps the names of the first files
// and only counts the others.
type lane struct {
	files       []numberedFile // in ascending order, without a gap, and all below omittedFrom
	omitted     int
	omittedFrom uint64 // the lowest number that is only counted, or noNumber
}

func (l *lane) omit(f numberedFile) {
	l.omitted++
	l.omittedFrom = min(l.omittedFrom, f.number)
}

// sequence decides which file of a numbered inbox may run next. It does no I/O, and one goroutine
// owns it. Its lookahead holds a bounded number of names, and none that are blocked.
type sequence struct {
	holds
	running map[string]string // the name of the file that has an attempt, by key
	limit   int               // the capacity of the lookahead; one key may use a quarter of it

	lanes  map[string]*lane
	size   int      // the number of names in lanes
	cutoff uint64   // the lowest number that did not fit into the lookahead, or noNumber
	heads  fileHeap // the first file of each lane that may run; it also has outdated entries
	// exhausted is set when a file that may run is missing from the lookahead.
	exhausted bool
}

func newSequence(limit int) *sequence {
	s := &sequence{holds: newHolds(), running: map[string]string{}, limit: limit}
	s.reset()
	return s
}

// reset empties the lookahead.
func (s *sequence) reset() {
	s.lanes, s.size, s.cutoff, s.heads, s.exhausted = map[string]*lane{}, 0, noNumber, nil, false
}

func (s *sequence) lane(key string) *lane {
	if s.lanes[key] == nil {
		s.lanes[key] = &lane{omittedFrom: noNumber}
	}
	return s.lanes[key]
}

// isOutside reports whether a file is beyond the part of its key that the lookahead holds.
func (s *sequence) isOutside(f numberedFile) bool {
	l := s.lanes[f.key]
	return f.number >= s.cutoff || f.number >= s.barrier(f.key) || l != nil && f.number >= l.omittedFrom
}

// omit counts a file that is outside the lookahead. Only a blocked key gets a lane for that purpose.
func (s *sequence) omit(f numberedFile) {
	if s.lanes[f.key] != nil || s.barrier(f.key) != noNumber {
		s.lane(f.key).omit(f)
	}
}

// add adds a file whose number is not lower than the number of any file in the lookahead.
func (s *sequence) add(f numberedFile) {
	if s.size >= s.limit {
		s.cutoff = min(s.cutoff, f.number)
	}
	if l := s.lanes[f.key]; s.isOutside(f) || l != nil && len(l.files) >= max(1, s.limit/4) {
		s.omit(f)
		return
	}
	l := s.lane(f.key)
	l.files = append(l.files, f)
	if s.size++; len(l.files) == 1 {
		heap.Push(&s.heads, f)
	}
}

// merge adds files with any numbers, and evicts the highest if the lookahead overflows.
func (s *sequence) merge(files []numberedFile) {
	for key, l := range s.lanes {
		files = append(files, l.files...)
		if l.files = nil; l.omitted == 0 {
			delete(s.lanes, key)
		}
	}
	slices.SortFunc(files, byNumber)
	s.size, s.heads = 0, nil
	for _, f := range files {
		s.add(f)
	}
}

// accountsFor reports whether a file in the inbox is in the lookahead or is rightly outside it. It
// returns false for a dead letter that was retried.
func (s *sequence) accountsFor(f numberedFile) bool {
	if f.number == s.barrier(f.key) {
		return false
	}
	if l := s.lanes[f.key]; l != nil {
		if _, found := slices.BinarySearchFunc(l.files, f, byNumber); found {
			return true
		}
	}
	return s.isOutside(f)
}

// peek returns the file with the lowest number that may run.
func (s *sequence) peek() (numberedFile, bool) {
	for len(s.heads) > 0 {
		f := s.heads[0]
		if l := s.lanes[f.key]; l != nil && len(l.files) > 0 && l.files[0] == f && s.running[f.key] == "" {
			return f, true
		}
		heap.Pop(&s.heads)
	}
	s.exhausted = s.exhausted || s.cutoff != noNumber && s.size <= s.limit/2
	return numberedFile{}, false
}

// start removes the file that peek has returned. The caller must call finish for its key.
func (s *sequence) start(f numberedFile) {
	l := s.lanes[f.key]
	l.files[0] = numberedFile{}
	l.files = l.files[1:]
	s.size--
	s.running[f.key] = f.name
}

// mayRetry reports whether a file that has left its backoff is the first one with its key.
func (s *sequence) mayRetry(f numberedFile) bool {
	l := s.lanes[f.key]
	earlier := l != nil && (l.omittedFrom < f.number || len(l.files) > 0 && l.files[0].number < f.number)
	return !earlier && s.running[f.key] == "" && s.barrier(f.key) >= f.number
}

// finish ends the attempt of a key. If the file has failed, it must already be in holds.
func (s *sequence) finish(key string) {
	delete(s.running, key)
	l, barrier := s.lanes[key], s.barrier(key)
	if l == nil {
		return
	}
	for last := len(l.files) - 1; last >= 0 && l.files[last].number >= barrier; last-- {
		l.omit(l.files[last])
		l.files = l.files[:last]
		s.size--
	}
	switch {
	case len(l.files) > 0:
		heap.Push(&s.heads, l.files[0])
	case l.omitted == 0:
		delete(s.lanes, key)
	default:
		l.files = nil
		s.exhausted = s.exhausted || l.omittedFrom < min(barrier, s.cutoff)
	}
}

// isCheapToCount reports whether so few keys have failed that blockedKeys may be called for every file.
func (h holds) isCheapToCount() bool { return len(h.later)+len(h.dead) <= 1000 }

// blockedKeys summarizes the keys that have files waiting behind a failed file.
func (s *sequence) blockedKeys() (retrying, dead BlockedKeys) {
	count := func(key string) {
		f, isDead := s.first(key)
		if l := s.lanes[key]; l != nil && l.omitted > 0 && isDead {
			dead.add(f, l.omitted)
		} else if l != nil && l.omitted > 0 {
			retrying.add(f, l.omitted)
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
