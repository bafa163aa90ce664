package console

import (
	"io"
	"os"

	"golang.org/x/sys/windows"
)

// Width returns the width of w in columns and reports whether w is an interactive console.
func Width(w io.Writer) (int, bool) {
	f, ok := Raw(w).(*os.File)
	if !ok {
		return 0, false
	}
	var info windows.ConsoleScreenBufferInfo
	if err := windows.GetConsoleScreenBufferInfo(windows.Handle(f.Fd()), &info); err != nil {
		return 0, false
	}
	return int(info.Window.Right-info.Window.Left) + 1, true
}
