//go:build unix

package selftest

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

func thisSystem() System {
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		return System{Name: "unknown: " + err.Error()}
	}
	text := unix.ByteSliceToString
	return System{Name: text(name.Sysname[:]) + " " + text(name.Release[:]) + " " + text(name.Machine[:])}
}

var writers = []writer{{"a writer", func(path string) (io.Closer, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
}}}
