package statuscmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// isComparing reports whether the node is reading the directory for a verification.
func isComparing(d httpapi.WaitedDirectory) bool {
	return d.Verification != nil && d.Verification.Stage == httpapi.VerificationComparing
}

// showComparison shows the progress of the directories that are being compared.
func (w *waiting) showComparison(state httpapi.Waited) {
	var files, allFiles int
	var bytes, allBytes int64
	for _, d := range state.Directories {
		if !isComparing(d) {
			continue
		}
		_, total := d.Account.Bytes()
		allFiles += d.Account.Files()
		allBytes += total
		files += min(d.Verification.ComparedFiles, d.Account.Files())
		bytes += min(d.Verification.ComparedBytes, total)
	}
	w.line.Show(float64(bytes)/float64(max(allBytes, 1)), func() string {
		return fmt.Sprintf("compared %d/%d files, %s of %s", files, allFiles, console.Bytes(bytes), console.Bytes(allBytes))
	})
}

// printVerified prints the result for each inbox of a directory.
func printVerified(w io.Writer, d httpapi.WaitedDirectory, repairs bool) {
	inboxes := d.Verification.Inboxes
	for _, in := range inboxes {
		dir := console.Printable(d.Path)
		place := console.Printable(placeOf(in, inboxes))
		if in.Error != "" {
			fmt.Fprintf(w, "%s: not verified %s: %s\n", dir, place, console.Printable(in.Error))
		} else {
			fmt.Fprintf(w, "%s: %s of %s identical %s\n", dir, humanize.Comma(int64(in.Identical)), countCompared(in.Files, d.Account), place)
		}
		printDifferences(w, "  ", in.Differences, countDifferent(in))
		if in.Resent > 0 {
			fmt.Fprintf(w, "  %s sent again\n", console.Count(in.Resent, "file was", "files were"))
			printDifferences(w, "    ", in.Repairs, in.Resent)
		}
		if in.Pending > 0 {
			fmt.Fprintf(w, "  %s not compared yet\n", console.Count(in.Pending, "file is still to go, and is", "files are still to go, and are"))
		}
		for _, note := range notesOn(in, repairs) {
			fmt.Fprintln(w, console.Wrap(w, "  note: ", note))
		}
	}
}

// whyUnverified explains why a directory has no result for any inbox.
func whyUnverified(d httpapi.WaitedDirectory) string {
	switch {
	case !d.Copied:
		return "not verified, because an outbox keeps no files"
	case d.Verification != nil && d.Outcome == httpapi.WaitDelivered:
		return "it has no files to compare"
	}
	return "not verified" // the command's error has the cause
}

func countDifferent(in httpapi.VerifiedInbox) (files int) {
	for _, n := range in.Different {
		files += n
	}
	return files
}

// countChanged returns how many files have at least appeared or changed during a wait that has succeeded.
func countChanged(d httpapi.WaitedDirectory) int {
	if d.Verification == nil {
		return d.Account.ToGo
	}
	return max(d.Account.ToGo, d.Verification.Uncompared)
}

// hasChanged reports whether a verified directory has versions that are newer than the wait.
func hasChanged(d httpapi.WaitedDirectory) bool {
	isChanging := func(in httpapi.VerifiedInbox) bool { return in.Different["changing"] > 0 }
	return countChanged(d) > 0 || slices.ContainsFunc(d.Verification.Inboxes, isChanging)
}

// printDifferences prints the listed files, which are the first of total.
func printDifferences(w io.Writer, indent string, listed []httpapi.Difference, total int) {
	differences := slices.Clone(listed)
	slices.SortStableFunc(differences, func(a, b httpapi.Difference) int { return cmp.Compare(rankOf(a.Kind), rankOf(b.Kind)) })
	for _, difference := range differences {
		fmt.Fprintf(w, "%s%s\n", indent, console.Printable(difference.Kind+": "+difference.Path))
	}
	if unlisted := total - len(listed); unlisted > 0 {
		fmt.Fprintf(w, "%sand %s more\n", indent, humanize.Comma(int64(unlisted)))
	}
}

// differenceKinds has the kinds in the order in which they are printed.
var differenceKinds = []string{"damaged", "missing", "differs", "renamed", "refused", "changing", "unreadable"}

func rankOf(kind string) int { return slices.Index(differenceKinds, kind) }

// notesOn explains the differences that a repair does not correct.
func notesOn(in httpapi.VerifiedInbox, repairs bool) (notes []string) {
	if in.Different["differs"] > 0 && !in.Replaces {
		notes = append(notes, "the inbox keeps every version, so a file that differs is not sent again; remove it there, and use --repair")
	}
	if in.Different["renamed"] > 0 {
		notes = append(notes, "a renamed file has arrived as NAME~2 or similar, because its name was taken; remove the file that has the name, and rename this one")
	}
	if in.Different["refused"] > 0 {
		notes = append(notes, "the inbox does not accept the path of a refused file; it may lack the option `tree` or `subdirectories`")
	}
	if in.Different["changing"] > 0 {
		notes = append(notes, "a changing file has a new version here that has not arrived yet; only --strict fails for it")
	}
	if in.Different["unreadable"] > 0 {
		notes = append(notes, "this node cannot read an unreadable file; check its permissions and its disk")
	}
	if in.Different["damaged"] > 0 {
		notes = append(notes, "the original of a damaged file has other content than before, although no program has written it; --repair does not send it, and `trace` says where its good copy is")
	}
	if !repairs && !in.BySender && in.Different["missing"] > 0 {
		notes = append(notes, "if other senders use this inbox, a missing file may be there as another sender's file, "+
			"which --repair overwrites only in an inbox with `replace`, or with `tree` before version 0.13.0")
	}
	if repairs && in.Different["missing"] > 0 {
		notes = append(notes, "a file is still missing if it has failed, or a program has taken it from the inbox")
	}
	return notes
}

// placeOf names an inbox, as in "on b". It adds the cluster if the node has several of the inboxes.
func placeOf(in httpapi.VerifiedInbox, all []httpapi.VerifiedInbox) string {
	cluster, id, _ := httpapi.CutQueueName(in.Queue)
	sharesNode := func(other httpapi.VerifiedInbox) bool { return other.Node == in.Node && other.Queue != in.Queue }
	switch {
	case id == "":
		return "in the cluster " + cluster
	case in.Node == "" || slices.ContainsFunc(all, sharesNode):
		return "in " + cmp.Or(in.Name, in.Queue)
	}
	return "on " + in.Node
}

// countCompared returns a count with its noun and verb, as in "1,271 files are".
func countCompared(n int, a httpapi.Account) string {
	singular, plural := "file is", "files are"
	if a.Directories > 0 {
		singular = "entry is"
		plural = "entries are"
	}
	if n == 1 {
		return "1 " + singular
	}
	return humanize.Comma(int64(n)) + " " + plural
}
