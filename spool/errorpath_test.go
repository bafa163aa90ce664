package spool

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
)

func TestErrorAtNamesThePathOnce(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "a+b")
	expand := strings.NewReplacer("DIR", dir, "/", string(filepath.Separator)).Replace
	for cause, want := range map[string]string{
		"open outbox DIR: open DIR: permission denied": "permission denied",
		"mkdir DIR/.relay: permission denied":          "mkdir .relay: permission denied",
		"the file system of DIR is not mounted":        "the file system of the directory is not mounted",
		"unsafe directory: the inbox DIR is on nfs":    "unsafe directory: the directory is on nfs",
		"open DIR2: permission denied":                 "open DIR2: permission denied",
		"open /archiveDIR/x: permission denied":        "open /archiveDIR/x: permission denied",
	} {
		cause := errors.New(expand(cause))
		if err := ErrorAt("inbox", dir, cause); err.Error() != expand("inbox DIR: "+want) || !errors.Is(err, cause) {
			t.Errorf("%v: got %q, want %q", cause, err, want)
		}
	}
	remedy := expand("chmod o-w DIR/.relay")
	err := ErrorAt("inbox", dir, &RemedyError{Err: errors.New(expand("DIR/.relay is world-writable")), Remedy: remedy})
	if want := expand("inbox DIR: .relay is world-writable; ") + remedy; err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
}
