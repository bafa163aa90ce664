package message

import (
	"strings"
	"time"
)

// Duration formats a duration exactly, without trailing units of zero: "500ms", "1m", "2h30m".
func Duration(d time.Duration) string {
	switch {
	case d == 0 || d%time.Minute != 0:
		return d.String()
	case d%time.Hour != 0:
		return strings.TrimSuffix(d.String(), "0s")
	}
	return strings.TrimSuffix(d.String(), "0m0s")
}
