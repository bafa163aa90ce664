package httpapi

import (
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestStorageProblemNamesItsCause(t *testing.T) {
	for errno, want := range map[syscall.Errno]string{
		syscall.EACCES: "may not write", syscall.EROFS: "may not write", syscall.EMFILE: "cannot store", syscall.EIO: "cannot store",
	} {
		p := ProblemOf(fmt.Errorf("%w: %w", spool.ErrIO, &fs.PathError{Op: "rename", Path: "/srv/secret", Err: errno}))
		text := p.Error()
		if p.Code != "io" || !strings.Contains(text, want) || !strings.Contains(text, errno.Error()) || strings.Contains(text, "secret") {
			t.Errorf("%v: %s", errno, text)
		}
	}
}
