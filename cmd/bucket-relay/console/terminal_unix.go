//go:build unix

package console

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Width returns the columns of the terminal that w is, and whether it
// is one that a person watches.
func Width(w io.Writer) (int, bool) {
	f, ok := Raw(w).(*os.File)
	if !ok || os.Getenv("TERM") == "dumb" {
		return 0, false
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, false
	}
	if size.Col == 0 {
		return 80, true // some terminals do not say
	}
	return int(size.Col), true
}
