package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestListFilesSortsByAgeAndSkipsHiddenFiles(t *testing.T) {
	one, two := t.TempDir(), t.TempDir()
	at := time.Unix(1_700_000_000, 0)
	for i, path := range []string{filepath.Join(one, "c"), filepath.Join(two, "b"), filepath.Join(one, "a")} {
		mustWrite(t, filepath.Dir(path), filepath.Base(path), "")
		if err := os.Chtimes(path, at, at.Add(time.Duration(i)*time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	mustWrite(t, one, ".hidden", "")
	if err := os.Mkdir(filepath.Join(one, "dir"), 0o755); err != nil {
		t.Fatal(err)
	}
	got := listFiles([]string{one, two, filepath.Join(one, "not there")}, failOnReadError(t))
	want := []string{filepath.Join(one, "c"), filepath.Join(two, "b"), filepath.Join(one, "a")}
	if !slices.Equal(got, want) {
		t.Errorf("listFiles = %q, want %q", got, want)
	}
}

// A failing file is retried and does not block other files.
func TestConsumeLoopContinuesAfterAFailure(t *testing.T) {
	dir := t.TempDir()
	mustWrite(t, dir, "bad", "")
	mustWrite(t, dir, "good", "")
	ctx, cancel := contextWithLimit(t, 10*time.Second)
	defer cancel()
	bad, good := 0, 0
	consumeLoop(ctx, []string{dir}, func(path string) error {
		if filepath.Base(path) == "good" {
			good++
			return os.Remove(path)
		}
		if bad++; bad == 3 {
			cancel()
		}
		return errors.New("not now")
	}, newLogger(t.Output()))
	if bad != 3 || good != 1 {
		t.Errorf("processed the bad file %d times and the good file %d times, want 3 and 1", bad, good)
	}
}

// failOnReadError returns a callback that fails the test if an inbox cannot be read.
func failOnReadError(t *testing.T) func(inbox string, err error) {
	return func(inbox string, err error) {
		t.Helper()
		if err != nil {
			t.Errorf("%s: %v", inbox, err)
		}
	}
}

// A repeated error is logged once, and again if it recurs after a success.
func TestConsumeLoopLogsRepeatedErrorsOnce(t *testing.T) {
	dir := t.TempDir()
	noInbox := mustWrite(t, dir, "no directory", "")
	inbox := filepath.Join(dir, "in")
	if err := os.Mkdir(inbox, 0o755); err != nil {
		t.Fatal(err)
	}
	mustWrite(t, inbox, "bad", "")
	ctx, cancel := contextWithLimit(t, 10*time.Second)
	defer cancel()
	rounds := 0
	var output bytes.Buffer
	consumeLoop(ctx, []string{noInbox, inbox}, func(string) error {
		if rounds++; rounds == 4 {
			cancel()
		}
		if rounds == 2 {
			return nil
		}
		return errors.New("not now")
	}, newLogger(&output))
	if files, inboxes := strings.Count(output.String(), "cannot process file"), strings.Count(output.String(), "cannot read inbox"); files != 2 || inboxes != 1 {
		t.Errorf("logged %d file errors and %d inbox errors, want 2 and 1:\n%s", files, inboxes, &output)
	}
}
