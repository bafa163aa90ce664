package config

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Problem is one error or warning in a configuration, with its remedy.
type Problem struct {
	// File is the file, flag ("--http") or environment variable that contains the problem.
	File string
	// Line and Col count from 1. They are 0 if there is no position.
	Line, Col int
	// Message says what is wrong, in lower case and without a full stop.
	Message string
	// Remedy says how to correct the problem. It is never empty.
	Remedy string
	// Inaccessible is the configured directory if the problem is that a user cannot use it.
	Inaccessible string

	stops      [2]string     // the directories that a fault stops; empty for other problems. See LoadForStart.
	remedy     *message.Text // the structure of Remedy, or nil; a pointer keeps Problem comparable
	forOptions string        // replaces Message and Remedy in ForOptions, or is empty
}

// ForOptions describes the problem to an operator who has typed [Options]. It omits the position, which refers to a
// text that was not written.
func (p Problem) ForOptions() string { return cmp.Or(p.forOptions, p.Message+"; "+p.Remedy) }

// rewordForOptions sets the result of [Problem.ForOptions] for the last problem.
func (ps Problems) rewordForOptions(text string) { ps[len(ps)-1].forOptions = text }

// String formats the problem as "FILE:LINE:COL: MESSAGE; REMEDY", omitting unknown parts.
func (p Problem) String() string { return p.Text().String() }

// Text is like String, but keeps the structure of the remedy.
func (p Problem) Text() message.Text {
	at := p.Place()
	if at != "" {
		at += ": "
	}
	return message.Format("%s%s; %s", at, p.Message, p.RemedyText())
}

// RemedyText returns the remedy with its structure.
func (p Problem) RemedyText() message.Text {
	if p.remedy == nil || p.remedy.String() != p.Remedy { // Remedy may have been replaced or escaped
		return message.Of(p.Remedy)
	}
	return *p.remedy
}

// Place returns the file, with the line and column if they are known.
func (p Problem) Place() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d:%d", p.File, p.Line, max(p.Col, 1))
}

// Problems lists all problems in a configuration. The configuration file comes first, and the
// problems of each file are sorted by line. An error of this type is never empty.
type Problems []Problem

// Error returns one line per problem.
func (ps Problems) Error() string {
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.String()
	}
	return strings.Join(lines, "\n")
}

// Position is the location of a setting. The zero value means unknown.
type Position struct {
	file      string
	line, col int
}

// onLine returns " (line N)" for a message, or "" if the line is unknown.
func onLine(at Position) string {
	if at.line == 0 {
		return ""
	}
	return fmt.Sprintf(" (line %d)", at.line)
}

// add appends a problem at a position.
func (ps *Problems) add(at Position, remedy, format string, args ...any) {
	*ps = append(*ps, Problem{
		File:    at.file,
		Line:    max(at.line, 0),
		Col:     max(at.col, 0),
		Message: escapeControls(fmt.Sprintf(format, args...)),
		Remedy:  escapeControls(remedy),
	})
}

// Add is like add, for a remedy that may have commands.
func (ps *Problems) Add(at Position, remedy message.Text, format string, args ...any) {
	ps.add(at, remedy.String(), format, args...)
	if !remedy.IsPlain() {
		(*ps)[len(*ps)-1].remedy = &remedy
	}
}

// AddSandboxed records that the service's sandbox keeps the node from a directory. effect is "hidden by" or "read-only in".
func (ps *Problems) AddSandboxed(u Directory, effect string) {
	remedy := message.Format("open it for the service with %s", message.Run("add").AsRoot())
	ps.Add(u.At, remedy, "%s %s is %s the sandbox of the systemd service", u.Role, u.Path, effect)
}

// escapeControls escapes control characters, so that a value from the configuration cannot break a
// problem into several lines.
func escapeControls(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.IsControl(r) {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// ShellWord quotes a path for a command in a remedy, if a shell would otherwise interpret it.
func ShellWord(path string) string { return message.ShellWord(path) }

// Sorted sorts the problems in place. The problems of the file given as the argument come first,
// then those of other files, and then flags and environment variables, which have no lines.
func (ps Problems) Sorted(first string) Problems {
	rank := func(p Problem) int {
		switch {
		case p.File == first:
			return 0
		case p.Line > 0:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(ps, func(a, b Problem) int {
		return cmp.Or(
			cmp.Compare(rank(a), rank(b)),
			cmp.Compare(a.File, b.File),
			cmp.Compare(a.Line, b.Line),
			cmp.Compare(a.Col, b.Col),
		)
	})
	return ps
}

// quote quotes a value for a message. It escapes unprintable characters and truncates long values.
func quote(s string) string {
	const limit = 80
	if len(s) > limit {
		cut := limit
		for cut > 0 && !utf8.RuneStart(s[cut]) {
			cut--
		}
		s = s[:cut] + "…"
	}
	return fmt.Sprintf("%q", s)
}

// closestMatch returns the candidate of which s is most likely a misspelling, or "". It ignores case,
// hyphens and underscores.
func closestMatch(s string, candidates []string) string {
	fold := strings.NewReplacer("-", "", "_", "").Replace
	s = fold(strings.ToLower(s))
	best, least := "", 3
	for _, c := range candidates {
		if d := difference(s, fold(c)); d < least && 2*d <= len(c) {
			best = c
			least = d
		}
	}
	return best
}

// difference returns the length of the longer word after removing the common prefix and suffix.
func difference(a, b string) int {
	for a != "" && b != "" && a[0] == b[0] {
		a = a[1:]
		b = b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a = a[:len(a)-1]
		b = b[:len(b)-1]
	}
	return max(len(a), len(b))
}

// operatorUsesSudo is also true in the service, because no operator logs in as its user.
func operatorUsesSudo() bool { return userdb.StartedBySudo() || userdb.OwnName() == "bucket-relay" }

// adminCommand completes a command that needs a member's token. The nodes of a network are
// usually installed alike, so this machine decides about sudo.
func adminCommand(c message.Command) message.Command {
	c.Root = operatorUsesSudo()
	return c
}

// newTokenCommand mentions the command that creates a token.
func newTokenCommand(args ...message.Subject) message.Subject {
	return adminCommand(message.Run("token new", args...)).Mention()
}

// sudoFor returns "sudo " if the operator needs it to change or create a path, and otherwise "".
func sudoFor(path string) string {
	info, _ := os.Stat(NearestExisting(path)) // without it, the owner is unknown
	owner, _ := perm.IDs(info)
	needsRoot := os.Geteuid() > 0 && owner != os.Geteuid()
	if operatorUsesSudo() || needsRoot {
		return "sudo "
	}
	return ""
}
