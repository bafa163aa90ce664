package console

import (
	"io"
	"os"

	"golang.org/x/sys/windows"
)

// Width returns the width of w in columns and reports whether w is an interactive console. It makes that
// console interpret escape sequences, as callers expect of a terminal.
func Width(w io.Writer) (int, bool) {
	f, ok := Raw(w).(*os.File)
	if !ok {
		return 0, false
	}
	var info windows.ConsoleScreenBufferInfo
	if err := windows.GetConsoleScreenBufferInfo(windows.Handle(f.Fd()), &info); err != nil {
		return 0, false
	}
	var mode uint32
	if windows.GetConsoleMode(windows.Handle(f.Fd()), &mode) == nil {
		// a legacy console shows the sequences
		_ = windows.SetConsoleMode(windows.Handle(f.Fd()), mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
	}
	return int(info.Window.Right-info.Window.Left) + 1, true
}
