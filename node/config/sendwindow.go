package config

import (
	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/node/sendwindow"
)

// sendWindow reads one window or a list of windows.
func (f fileReader) sendWindow(to *[]string) decodeFunc {
	add := func(n ast.Node, path string) {
		if text, ok := f.str(n, path); ok {
			*to = append(*to, text)
		}
	}
	return func(n ast.Node, path string) {
		if _, isList := n.(*ast.SequenceNode); isList {
			f.list(n, path, add)
		} else {
			add(n, path)
		}
	}
}

func (u Uploader) checkSendWindow(k checker) {
	for _, text := range u.SendWindow {
		if _, err := sendwindow.Parse(text); err != nil {
			k.problem("send_window", "use optional weekdays, times and a time zone, such as 'Mon-Fri 22:00-06:00 Europe/Berlin'", "send_window %v", err)
		}
	}
}
