package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// asDemo makes the test binary a bucket-demo.
const asDemo = "BUCKET_DEMO_TEST_AS_DEMO"

func TestMain(m *testing.M) {
	if os.Getenv(asDemo) != "" {
		main()
	}
	// Demos mostly wait, for what is started again after some seconds.
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	code := m.Run()
	if buildDir != "" {
		_ = os.RemoveAll(buildDir)
	}
	os.Exit(code)
}

// contextWithLimit ends with the test, and fails it when the limit is reached.
func contextWithLimit(t *testing.T, limit time.Duration) (context.Context, context.CancelFunc) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	return ctx, func() {
		if ctx.Err() == context.DeadlineExceeded {
			t.Errorf("not done after %s", limit)
		}
		cancel()
	}
}

// await calls check until it returns nil, and fails with its last error when that
// takes longer than limit.
func await(t *testing.T, limit time.Duration, check func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	nodetest.Within(t, limit, "the demo", func() (bool, string) {
		err := check(ctx)
		return err == nil, fmt.Sprint(err)
	})
}

// relayBinary builds bucket-relay, once for all tests.
func relayBinary(t *testing.T) string {
	t.Helper()
	path, err := buildRelay()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// builtIn is removed when the tests are over.
var buildDir string

var buildRelay = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "bucket-demo-test.")
	if err != nil {
		return "", err
	}
	buildDir = dir
	path := filepath.Join(dir, "bucket-relay")
	if runtime.GOOS == "windows" {
		path += ".exe"
	}
	out, err := exec.Command("go", "build", "-o", path, "github.com/bucket-relay/bucket-relay/cmd/bucket-relay").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return path, nil
})

// lockedBuffer is written to and read at the same time.
type lockedBuffer struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) tail(n int) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	text := b.buf.Bytes()
	return string(text[max(0, len(text)-n):])
}
