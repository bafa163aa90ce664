package lines

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/bucket"
)

// fillAll runs FillBuckets on the given input and returns the concatenated contents of the
// resulting files.
func fillAll(t *testing.T, in io.Reader) (text, stderr string, err error) {
	t.Helper()
	dir := t.TempDir()
	var errs bytes.Buffer
	err = FillBuckets(t.Context(), bucket.Config{Dir: dir, Unit: 24 * time.Hour, OnError: func(err error) { fmt.Fprintln(&errs, err) }}, in)
	files, globErr := filepath.Glob(filepath.Join(dir, "[0-9]*.bucket")) // sorted by slot
	if globErr != nil {
		t.Fatal(globErr)
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text += string(content)
	}
	return text, errs.String(), err
}

func TestBucketSplitsOnlyAtNewlines(t *testing.T) {
	cases := map[string]struct{ in, want string }{
		"nothing":             {"", ""},
		"a line":              {"a\n", "a\n"},
		"no final newline":    {"a\nb", "a\nb\n"},
		"empty lines":         {"\n\na\n\n", "\n\na\n\n"},
		"CRLF":                {"a\r\nb\r\n", "a\r\nb\r\n"},
		"not UTF-8":           {"\xff\x00\n", "\xff\x00\n"},
		"the longest line":    {strings.Repeat("x", maxLineBytes) + "\n", strings.Repeat("x", maxLineBytes) + "\n"},
		"more than one chunk": {strings.Repeat("line\n", readBytes), strings.Repeat("line\n", readBytes)},
	}
	for name, c := range cases {
		for way, reader := range map[string]func(io.Reader) io.Reader{"at once": identity, "by bytes": iotest.OneByteReader} {
			if way == "by bytes" && len(c.in) > 100 {
				continue
			}
			t.Run(name+" "+way, func(t *testing.T) {
				got, stderr, err := fillAll(t, reader(strings.NewReader(c.in)))
				if got != c.want || stderr != "" || err != nil {
					t.Errorf("got %.100q (%d bytes), %q, %v", got, len(got), stderr, err)
				}
			})
		}
	}
}

func identity(r io.Reader) io.Reader { return r }

func TestBucketSkipsAndReportsLongLines(t *testing.T) {
	long := strings.Repeat("x", maxLineBytes+1)
	for _, end := range []string{"\n", ""} {
		got, stderr, err := fillAll(t, strings.NewReader("before\n"+long+"\nafter\n"+long+end))
		if got != "before\nafter\n" {
			t.Errorf("got %.100q (%d bytes)", got, len(got))
		}
		for _, want := range []string{"line 2 skipped: its length of 16 MiB exceeds 16 MiB", "line 4 skipped"} {
			if !strings.Contains(stderr, want) {
				t.Errorf("printed %q, want %q", stderr, want)
			}
		}
		if err == nil || !strings.Contains(err.Error(), "skipped 2 lines") {
			t.Errorf("final error: %v", err)
		}
	}
}

func TestBucketWritesPartialInputAndReportsReadError(t *testing.T) {
	errRead := errors.New("cable cut")
	got, _, err := fillAll(t, io.MultiReader(strings.NewReader("a\nb"), iotest.ErrReader(errRead)))
	if got != "a\nb\n" || !errors.Is(err, errRead) {
		t.Errorf("got %q, %v", got, err)
	}
}

// A stalled process reads no input, so the time of the stall must not count as a pause of the writer.
func TestBucketDoesNotTakeAStallForTheEndOfInput(t *testing.T) {
	for lastInput, wantErr := range map[int]bool{finalTicks - 1: true, finalTicks - 2*quietTicks: false} {
		synctest.Test(t, func(t *testing.T) {
			f, ticks, result := new(lineSplitter), make(chan time.Time), make(chan error)
			go func() { result <- f.awaitEOF(nil, ticks) }()
			for i := range finalTicks {
				if synctest.Wait(); i <= lastInput {
					f.consume(t.Context(), []byte("x"))
				}
				if i == finalTicks-1 {
					time.Sleep(time.Minute)
				}
				ticks <- time.Now()
			}
			if err := <-result; (err != nil) != wantErr {
				t.Errorf("input until tick %d: got %v", lastInput, err)
			}
		})
	}
}
