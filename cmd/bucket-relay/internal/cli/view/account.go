package view

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Progress describes an account without its left-out entries, as in
// "412 of 601 files delivered, 1.2 GiB of 3.0 GiB, 2.0 MiB/s, about 15m left".
func Progress(a httpapi.Account) string {
	files := console.Count(a.Files(), "file", "files")
	if a.Counting {
		files = "at least " + files
	}
	parts := []string{fmt.Sprintf("%d of %s delivered", a.Delivered, files)}
	if a.Failed > 0 {
		parts = append(parts, fmt.Sprintf("%d failed", a.Failed))
	}
	if sent, total := a.Bytes(); a.ToGo > 0 {
		parts = append(parts, console.Bytes(sent)+" of "+console.Bytes(total))
	} else if total > 0 {
		parts = append(parts, console.Bytes(total))
	}
	if a.BytesPerS > 0 {
		parts = append(parts, console.Bytes(a.BytesPerS)+"/s")
	}
	if a.LeftS > 0 && a.LeftS < (365*24*time.Hour).Seconds() {
		left := console.Seconds(a.LeftS)
		if left > 2*time.Minute {
			left = left.Round(time.Minute)
		}
		parts = append(parts, "about "+console.Age(left)+" left")
	}
	return strings.Join(parts, ", ")
}

// leftOutWords has the singular and the plural for the kinds whose names do not serve as both.
var leftOutWords = map[string][2]string{
	"link":            {"link", "links"},
	"special":         {"special file", "special files"},
	"empty-directory": {"empty directory", "empty directories"},
	"temporary":       {"temporary name", "temporary names"},
	"pattern":         {"by a pattern", "by a pattern"},
	"rules":           {"by the rules", "by the rules"},
	"system":          {"system entry", "system entries"},
	"done-file":       {".done file", ".done files"},
	"skipped":         {"skipped at set-up", "skipped at set-up"},
}

// LeftOut describes the entries that are left out, as in "4 left out: 3 hidden (.env), 1 link (latest)". It returns ""
// if there are none. The result is printable.
func LeftOut(all []httpapi.LeftOut) string {
	var total int
	var parts []string
	for _, l := range all {
		words := cmp.Or(leftOutWords[l.Kind], [2]string{l.Kind, l.Kind})
		part := console.Count(l.Entries, words[0], words[1])
		if l.Sample != "" {
			part += " (" + l.Sample + ")"
		}
		total += l.Entries
		parts = append(parts, console.Printable(part))
	}
	if total == 0 {
		return ""
	}
	return fmt.Sprintf("%d left out: %s", total, strings.Join(parts, ", "))
}
