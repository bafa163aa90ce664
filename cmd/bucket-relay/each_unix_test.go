//go:build unix

package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// Without --out, the output of the command is data. It reaches standard output unchanged.
func TestEachForwardsBinaryOutput(t *testing.T) {
	const content = "\x1f\x8b\x00\x1b[2J\r"
	in, path := t.TempDir(), filepath.Join(t.TempDir(), "all")
	if err := os.WriteFile(filepath.Join(in, "a"), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = out.Close() }()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var errs strings.Builder
	code := make(chan int, 1)
	go func() { code <- run(ctx, []string{"each", in, "--", "cat"}, streams{nil, out, &errs}) }()
	nodetest.Eventually(t, "the command's output", func() (bool, string) {
		info, err := out.Stat()
		return err != nil || info.Size() > 0, "no output"
	})
	stop()
	if c := <-code; c != 0 || !strings.Contains(errs.String(), "1 file done") {
		t.Errorf("exit code %d: %s", c, errs.String())
	}
	if got, err := os.ReadFile(path); string(got) != content {
		t.Errorf("got %q, %v", got, err)
	}
}
