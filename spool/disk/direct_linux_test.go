package disk

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// The content must be correct for any write size and file system. Writes that cannot use direct I/O
// go through the page cache.
func TestDirectWritesPreserveContent(t *testing.T) {
	t.Parallel()
	content := make([]byte, 6<<20+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	for _, parent := range []string{t.TempDir(), "/dev/shm"} {
		dir, err := os.MkdirTemp(parent, "direct")
		if err != nil {
			t.Skip(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		for _, pieces := range [][]int{{2 << 20}, {2<<20 + 5}, {3, 2 << 20}, {4096, 1 << 20, 100}, {len(content)}} {
			d, err := Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			f, err := d.Create("f", 0o600)
			if err != nil {
				t.Fatal(err)
			}
			f.Direct()
			for left, i := content, 0; len(left) > 0; i++ {
				n := min(pieces[i%len(pieces)], len(left))
				if i == 2 { // reopen the file, as a resume does
					if err := f.Close(); err != nil {
						t.Fatal(err)
					}
					if f, err = d.Append("f"); err != nil {
						t.Fatal(err)
					}
					f.Direct()
				}
				if got, err := f.Write(left[:n]); got != n || err != nil {
					t.Fatalf("%s, pieces %v: %d of %d bytes, %v", dir, pieces, got, n, err)
				}
				left = left[n:]
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile(filepath.Join(dir, "f")); !bytes.Equal(got, content) {
				t.Errorf("%s, pieces %v: the content differs; read error: %v", dir, pieces, err)
			}
			if err := d.Remove("f"); err != nil {
				t.Fatal(err)
			}
			_ = d.Close()
		}
	}
}
