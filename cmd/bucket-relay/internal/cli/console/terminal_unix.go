//go:build unix

package console

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Width returns the width of w in columns and reports whether w is an interactive terminal.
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
		return 80, true // some terminals report no size
	}
	return int(size.Col), true
}
