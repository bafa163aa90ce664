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
// "412 of 601 files delivered, 1.2 of 3.0 GiB, 2.0 MiB/s, about 15m left". An outbox has no total, because it does not
// remember the files that it delivered before it was opened.
func Progress(a httpapi.Account, isCopied bool) string {
	if isCopied {
		return copyProgress(a)
	}
	return outboxProgress(a)
}

func copyProgress(a httpapi.Account) string {
	if a.Counting && a.Files() == 0 {
		return "no files counted yet"
	}
	text := fmt.Sprintf("%d of %s delivered", a.Delivered, countEntries(a.Files(), a))
	if a.Directories > 0 {
		text += fmt.Sprintf(" (%s and %s in all)",
			console.Count(a.Files()-a.Directories, "file", "files"), console.Count(a.Directories, "empty directory", "empty directories"))
	}
	text += failures(a)
	if sent, total := a.Bytes(); a.ToGo > 0 {
		text += ", " + partOf(sent, total)
	} else if total > 0 {
		text += ", " + console.Bytes(total)
	}
	return text + pace(a)
}

func outboxProgress(a httpapi.Account) string {
	text := countEntries(a.ToGo, a) + " to go" + failures(a)
	if a.ToGoBytes > 0 {
		text += ", " + partOf(a.SentBytes, a.ToGoBytes)
	}
	return text + pace(a) + fmt.Sprintf("; %d delivered since the outbox was opened", a.Delivered)
}

// BriefProgress is like Progress, and fits beside a progress bar.
func BriefProgress(a httpapi.Account) string {
	more := ""
	if a.Counting {
		more = "+"
	}
	_, plural := nouns(a)
	return fmt.Sprintf("%d/%d%s %s, %s%s", a.Delivered, a.Files(), more, plural, partOf(a.Bytes()), strings.Replace(pace(a), "about ", "", 1))
}

// nouns returns the words for the entries of an account.
func nouns(a httpapi.Account) (singular, plural string) {
	if a.Directories > 0 {
		return "entry", "entries"
	}
	return "file", "files"
}

func countEntries(n int, a httpapi.Account) string {
	singular, plural := nouns(a)
	if a.Counting {
		return "at least " + console.Count(n, singular, plural)
	}
	return console.Count(n, singular, plural)
}

func failures(a httpapi.Account) string {
	if a.Failed == 0 {
		return ""
	}
	return fmt.Sprintf(", %d failed", a.Failed)
}

// partOf formats two sizes, as in "1.2 of 3.0 GiB" and "12 MiB of 3.0 GiB".
func partOf(part, total int64) string {
	_, unit, _ := strings.Cut(console.Bytes(total), " ")
	return strings.TrimSuffix(console.Bytes(part), " "+unit) + " of " + console.Bytes(total)
}

// pace returns the speed and the remaining time as further clauses, if they are known.
func pace(a httpapi.Account) (text string) {
	if a.BytesPerS > 0 {
		text += ", " + console.Bytes(a.BytesPerS) + "/s"
	}
	if a.LeftS > 0 && a.LeftS < (365*24*time.Hour).Seconds() {
		left := console.Seconds(a.LeftS)
		if left > 2*time.Minute {
			left = left.Round(time.Minute)
		}
		text += ", about " + console.Age(left) + " left"
	}
	return text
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
	"own":             {"of the node's own", "of the node's own"},
	"result":          {"result of its pool", "results of its pool"},
	"reserved":        {"reserved name", "reserved names"},
	"needs-tree":      {"for an inbox without tree", "for an inbox without tree"},
	"conflict":        {"in conflict with another version", "in conflict with other versions"},
	"skipped":         {"skipped at set-up", "skipped at set-up"},
}

// LeftOut describes the entries that are left out, as in "4 left out: 3 hidden (.env), 1 link (latest)". It returns ""
// if there are none. The result is printable.
func LeftOut(all []httpapi.LeftOut, printed *Remedies) string {
	var total int
	var remedies string
	var parts []string
	for _, l := range all {
		remedies += printed.Clause(httpapi.ListedProblem{Remedy: l.Remedy})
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
	return fmt.Sprintf("%d left out: %s%s", total, strings.Join(parts, ", "), console.Printable(remedies))
}
