package spool

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

func TestErrorAtNamesThePathOnce(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "a+b")
	expand := strings.NewReplacer("DIR", dir, "/", string(filepath.Separator)).Replace
	denied := func(op, path string) error { return &fs.PathError{Op: op, Path: expand(path), Err: fs.ErrPermission} }
	writable := &RemedyError{Err: message.Errorf("%s is world-writable", message.Path(expand("DIR/.relay"))), Remedy: message.Of(expand("chmod o-w DIR/.relay"))}
	for want, cause := range map[string]error{
		"permission denied":                               ErrorAt("open outbox", dir, denied("open", "DIR")),
		"lock: mkdir .relay: permission denied":           fmt.Errorf("lock: %w", denied("mkdir", "DIR/.relay")),
		"the file system of the directory is not mounted": message.Errorf("the file system of %s is not mounted", message.Path(dir)),
		"unsafe directory: the directory is on nfs":       message.Errorf("%w: %s is on nfs", ErrUnsafe, message.PathAfter("the inbox", dir)),
		"open DIR2: permission denied":                    denied("open", "DIR2"),
		"open /archiveDIR/x: permission denied":           denied("open", "/archiveDIR/x"),
		".relay is world-writable; chmod o-w DIR/.relay":  writable,
	} {
		if err := ErrorAt("inbox", dir, cause); err.Error() != expand("inbox DIR: "+want) || !errors.Is(err, cause) {
			t.Errorf("%v: got %q, want %q", cause, err, want)
		}
	}
}

func TestRemedyIsSeparateFromTheWordsOfEveryWrapper(t *testing.T) {
	t.Parallel()
	cause := &RemedyError{Err: errors.New("wait; full"), Remedy: message.Of("wait")}
	err := fmt.Errorf("uploads fail; wait: %w (twice)", errors.Join(ErrorAt("inbox", "in", cause), ErrClosed))
	reason, remedy := message.Explain(err)
	if want := "uploads fail; wait: inbox in: wait; full; spool is closed (twice)"; reason.OneLine().String() != want || remedy.String() != "wait" {
		t.Errorf("got %q and %q", reason, remedy)
	}
}
