package httpapi

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestAdminExplainsExpectedErrors(t *testing.T) {
	t.Parallel()
	onDisk := func(err error) error { return &fs.PathError{Op: "write", Path: "/srv/secret", Err: err} }
	for _, c := range []struct {
		err          error
		code, detail string
	}{
		{onDisk(syscall.ENOSPC), "full", syscall.ENOSPC.Error()},
		{fmt.Errorf("load: %w", syscall.EDQUOT), "full", syscall.EDQUOT.Error()},
		{errors.Join(onDisk(syscall.EIO), onDisk(syscall.EROFS)), "io", syscall.EIO.Error()},
		{onDisk(errors.New("the disk does not respond")), "io", "does not respond"},
		{&os.LinkError{Op: "rename", Old: "/srv/secret", New: "/srv/secret2", Err: syscall.EACCES}, "io", syscall.EACCES.Error()},
		{&requestError{addr: "n2:10088", cause: syscall.ECONNREFUSED, unreachable: true}, "unavailable", "n2:10088"},
		{fmt.Errorf("n2: %w", ErrForeign), "unavailable", ErrForeign.Error()},
		{fmt.Errorf("%w: the reload is still running", ErrUnavailable), "unavailable", "the reload is still running"},
		{OrUnavailable(errors.New("the outbox was removed")), "unavailable", "the outbox was removed"},
		{OrUnavailable(ErrConflict), "conflict", "conflict"},
		{errors.New("a bug in /srv/secret"), "internal", ""},
	} {
		if p := AdminProblem(c.err); p.Code != c.code || !strings.Contains(p.Detail, c.detail) || strings.Contains(p.Detail, "secret") || strings.Contains(p.Detail, "inbox") {
			t.Errorf("%v: got %v, want the code %s and %q", c.err, p, c.code, c.detail)
		}
	}
}

func TestFailedDeadLetterHasItsCause(t *testing.T) {
	t.Parallel()
	var done DeadChanged
	done.Fail("a", &fs.PathError{Op: "rename", Path: "a", Err: syscall.EACCES})
	if got := done.Errors["a"]; !strings.Contains(got, syscall.EACCES.Error()) || !strings.HasSuffix(got, "(io)") {
		t.Errorf("got %q", got)
	}
}
