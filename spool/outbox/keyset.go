package outbox

import "slices"

// keySet is a set of the files of one queue, oldest first. It needs 24 bytes per file, and it finds its
// oldest files without visiting the others.
type keySet struct {
	ids    *idAllocator // defines the order
	files  []diskFile
	shared int // how many of the files are queue links
}

func (s *keySet) search(k fileKey) (i int, found bool) {
	return slices.BinarySearchFunc(s.files, k, func(f diskFile, k fileKey) int { return s.ids.compare(f.fileKey, k) })
}

func (s *keySet) contains(k fileKey) bool {
	_, found := s.search(k)
	return found
}

// add adds a file. It is fastest for the newest file.
func (s *keySet) add(f diskFile) {
	if i, found := s.search(f.fileKey); !found {
		s.files = slices.Insert(s.files, i, f)
		if f.shared {
			s.shared++
		}
	}
}

// merge adds many files that are not in the set.
func (s *keySet) merge(files []diskFile) {
	for _, f := range files {
		if f.shared {
			s.shared++
		}
	}
	s.files = append(s.files, files...)
	slices.SortFunc(s.files, func(a, b diskFile) int { return s.ids.compare(a.fileKey, b.fileKey) })
}

// remove removes the items that are in the set, and returns their entries. Each call may move the whole
// set, so the caller should pass a batch.
func (s *keySet) remove(items []Item) []diskFile {
	return s.removeKeys(len(items), func(i int) fileKey { return items[i].key() })
}

// removeKeys is like remove for the files key(0) to key(n-1).
func (s *keySet) removeKeys(n int, key func(i int) fileKey) (removed []diskFile) {
	if len(s.files) == 0 {
		return nil
	}
	var at []int
	for i := range n {
		if index, found := s.search(key(i)); found {
			at = append(at, index)
		}
	}
	if len(at) == 0 {
		return nil
	}
	slices.Sort(at)
	at = append(slices.Compact(at), len(s.files))
	kept := s.files[:at[0]]
	for j, i := range at[:len(at)-1] {
		removed = append(removed, s.files[i])
		if s.files[i].shared {
			s.shared--
		}
		kept = append(kept, s.files[i+1:at[j+1]]...)
	}
	s.files = kept
	if len(kept) == 0 {
		s.files = nil // releases the backing array
	}
	return removed
}

// oldest calls visit with the oldest file of earlier runs and with the oldest file of this run, if they exist.
func (s *keySet) oldest(visit func(fileKey)) {
	if len(s.files) == 0 {
		return
	}
	visit(s.files[0].fileKey)
	if i, _ := s.search(fileKey{epoch: s.ids.epoch}); i < len(s.files) {
		visit(s.files[i].fileKey)
	}
}
