package bucket

import (
	"bytes"
	"slices"
	"testing"
)

func journalOf(entries ...string) []byte {
	data := []byte(journalMagic)
	for _, e := range entries {
		data = append(data, encodeRecord([]byte(e))...)
	}
	return data
}

// A kill may truncate a journal at any byte. The complete records are read, and the rest does not
// count as damage.
func TestTruncatedJournalYieldsItsCompleteRecords(t *testing.T) {
	whole := journalOf("a", "", "bc", "def")
	ends := []int{len(journalOf("a")), len(journalOf("a", "")), len(journalOf("a", "", "bc")), len(whole)}
	for cut := range len(whole) + 1 {
		want := 0
		for want < len(ends) && ends[want] <= cut {
			want++
		}
		got, damaged := readJournal(whole[:cut])
		if len(got) != want || damaged {
			t.Errorf("cut at %d: %q, damaged %t; want %d entries", cut, got, damaged, want)
		}
	}
}

func TestJournalDamageIsDetected(t *testing.T) {
	whole := journalOf("abcdef", "ghijkl")
	for at := range whole {
		bad := slices.Clone(whole)
		bad[at] ^= 0x10
		got, _ := readJournal(bad)
		for i, e := range got {
			if want := []string{"abcdef", "ghijkl"}[i]; string(e) != want {
				t.Errorf("a flipped bit at %d gives %q", at, e)
			}
		}
		if len(got) == 2 {
			t.Errorf("a flipped bit at %d is not noticed", at)
		}
	}
	if got, damaged := readJournal(append(journalOf("a"), make([]byte, 64)...)); len(got) != 1 || !damaged {
		t.Errorf("zeros at the end give %q, damaged %t", got, damaged)
	}
}

// FuzzJournal checks that the entries from readJournal encode to the same bytes again, so no entry
// is invented or truncated.
func FuzzJournal(f *testing.F) {
	f.Add([]byte(nil))
	f.Add([]byte(journalMagic))
	f.Add(journalOf("a", "", "bc"))
	f.Add(journalOf("a", "bc")[:len(journalMagic)+12])
	f.Add(append(journalOf("a"), make([]byte, 64)...))
	f.Add(append(journalOf("a"), 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0))
	f.Fuzz(func(t *testing.T, data []byte) {
		entries, _ := readJournal(data)
		rewritten := []byte(journalMagic)
		for _, e := range entries {
			rewritten = append(rewritten, encodeRecord(e)...)
		}
		if len(entries) > 0 && !bytes.HasPrefix(data, rewritten) {
			t.Errorf("%q gives %q", data, entries)
		}
		again, damaged := readJournal(rewritten)
		if len(again) != len(entries) || damaged {
			t.Errorf("%d re-encoded entries are read as %d, damaged %t", len(entries), len(again), damaged)
		}
	})
}
