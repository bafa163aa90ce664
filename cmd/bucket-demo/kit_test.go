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
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// asDemo is the environment variable that makes the test binary act as bucket-demo.
const asDemo = "BUCKET_DEMO_TEST_AS_DEMO"

func TestMain(m *testing.M) {
	if os.Getenv(asDemo) != "" {
		main()
	}
	if os.Getenv(managerChildVar) != "" {
		managerChildMain()
		return
	}
	// The demo tests mostly wait for restarts, so more of them can run than there are cores.
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	code := m.Run()
	if buildDir != "" {
		_ = os.RemoveAll(buildDir)
	}
	os.Exit(code)
}

// contextWithLimit returns a context with a timeout. The cancel function fails the test if the
// timeout was reached.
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

// await adapts nodetest.Within to checks that need a context and return an error.
func await(t *testing.T, limit time.Duration, check func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	nodetest.Within(t, limit, "the demo", func() (bool, string) {
		err := check(ctx)
		return err == nil, fmt.Sprint(err)
	})
}

// relayBinary returns the path in BUCKET_RELAY_BINARY. Without that variable it builds bucket-relay, once
// for all tests.
func relayBinary(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("BUCKET_RELAY_BINARY"); path != "" {
		return path
	}
	path, err := buildRelay()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// buildDir holds the built binary. TestMain removes it.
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
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", path, "github.com/bucket-relay/bucket-relay/cmd/bucket-relay")
	if tier.UnderRace() {
		build.Env = append(os.Environ(), "CGO_ENABLED=0") // only the detector needs cgo, and without it the packages are cached
	}
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return path, nil
})

// lockedBuffer is a buffer that is safe for concurrent use.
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
