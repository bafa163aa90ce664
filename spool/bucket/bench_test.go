package bucket

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

// BenchmarkPut measures Put for entries of 100 bytes, including the writing of their files.
func BenchmarkPut(b *testing.B) {
	for _, journal := range []bool{false, true} {
		b.Run(fmt.Sprintf("journal=%t", journal), func(b *testing.B) {
			m, err := Open(Config{Dir: b.TempDir(), Unit: 100 * time.Millisecond, NoJournal: !journal})
			if err != nil {
				b.Fatal(err)
			}
			entry := bytes.Repeat([]byte("x"), 100)
			b.SetBytes(int64(len(entry)))
			for b.Loop() {
				if err := m.PutWait(b.Context(), entry); err != nil {
					b.Fatal(err)
				}
			}
			if err := m.Close(); err != nil {
				b.Fatal(err)
			}
		})
	}
}
