package work

import (
	"os"
	"testing"
)

func mustOpenDir(t *testing.T, parent, token string) *dir {
	t.Helper()
	d, err := openDir(parent, token)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.release() }) // the test may have released it
	return d
}

func TestOnlyAnUnusedPrivateDirectoryOfTheSameTokenIsResumed(t *testing.T) {
	parent := t.TempDir()
	first := mustOpenDir(t, parent, "a")
	if mustOpenDir(t, parent, "a").isResumed {
		t.Error("two workers share a directory")
	}
	if err := first.release(); err != nil {
		t.Fatal(err)
	}
	if mustOpenDir(t, parent, "b").isResumed {
		t.Error("a worker has resumed the directory of another invitation")
	}
	for _, mode := range []os.FileMode{0o777, 0o700} {
		if err := os.Chmod(first.path, mode); err != nil {
			t.Fatal(err)
		}
		if d := mustOpenDir(t, parent, "a"); (d.path == first.path) != (mode == 0o700) {
			t.Errorf("with mode %o, the directory is %s", mode, d.path)
		}
	}
}
