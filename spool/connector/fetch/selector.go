package fetch

import (
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// waitReason says why a file waits on the server, and what the operator can do.
type waitReason struct{ reason, remedy string }

const excludeRemedy = ", or leave it out with --exclude"

// The wait reasons that follow from a name.
var (
	hiddenName = &waitReason{
		"its name begins with a dot, which an outbox does not accept", "ask the partner to rename it, or leave such files out with --exclude '.*'",
	}
	temporaryName = &waitReason{
		"it has a temporary name",
		"if such files are finished, spell out their ending in a --match, as in --match '*' --match '*.TMP', and set final_names on the outbox; " +
			"otherwise ask the partner to finish the file" + excludeRemedy,
	}
	systemName = &waitReason{
		"it has the name of a system or lock file, which an outbox leaves out",
		"spell out the name in a --match, as in --match '*' --match Thumbs.db, and set final_names on the outbox" + excludeRemedy,
	}
	temporaryDir = &waitReason{
		"its directory has a temporary name", "ask the partner to rename the directory, name it in the URL of another `fetch`" + excludeRemedy,
	}
	moveToInOtherCase = &waitReason{
		"this directory is left out, because it differs from --move-to only in case",
		"if it is the same directory, give --move-to as a relative path in the server's spelling; otherwise choose another --move-to" + excludeRemedy,
	}
)

// selector decides which remote names concern the fetcher.
type selector struct {
	cfg    *Config
	moveTo moveTarget
}

func (s selector) selection() intake.Selection {
	return intake.Selection{Subdirectories: s.cfg.Subdirectories, Match: s.cfg.Match, Exclude: s.cfg.Exclude}
}

// enters reports whether a listing includes a directory whose parent it includes. It returns a wait reason if the
// operator may not have meant to leave the directory out.
func (s selector) enters(dir string) (bool, *waitReason) {
	switch {
	case !s.selection().Enters(dir), s.moveTo.is(dir):
		return false, nil
	case s.moveTo.mayBe(dir):
		return false, moveToInOtherCase
	}
	return true, nil
}

// reaches reports whether a listing would show a file.
func (s selector) reaches(name string) bool {
	return !anyParent(name, func(dir string) bool { ok, _ := s.enters(dir); return !ok })
}

// selects reports whether the operator wants a listed file. It returns a wait reason if the file cannot be
// fetched under its name.
func (s selector) selects(name string) (bool, *waitReason) {
	dir, base := path.Split(name)
	ending := spool.IncompleteSuffix(name)
	isFinal := ending != "" && slices.ContainsFunc(s.cfg.Match, func(p spool.Pattern) bool { return p.MatchesWithEnding(name, ending) })
	selection := s.selection()
	switch why := selection.JudgeName(name, isFinal).Reason; {
	case selection.PatternReason(name, isFinal).Text != "":
		return false, nil
	// a name without an extension, such as .profile or .keep, is no data unless a pattern spells out its dot
	case base != "" && selection.Hides(base):
		return strings.Contains(base[1:], ".") || !s.cfg.Match.Selects(dir+base[1:], ""), hiddenName
	case why == intake.AwaitsDirRename:
		return true, temporaryDir
	case why == intake.AwaitsRename:
		return true, temporaryName
	case connector.IsSystemEntry(base, false) && !s.namesSystemEntry(name):
		return true, systemName
	}
	return true, nil
}

// namesSystemEntry reports whether a file matches a pattern that asks for system entries, such as Thumbs.db or ~$*.
func (s selector) namesSystemEntry(name string) bool {
	isSystem := func(glob string) bool { return connector.IsSystemEntry(glob, false) }
	return slices.ContainsFunc(s.cfg.Match, func(p spool.Pattern) bool {
		return p.Matches(name) && slices.ContainsFunc(p.Alternatives(), isSystem)
	})
}

// anyParent reports whether the path of one of a file's directories satisfies a condition.
func anyParent(name string, condition func(dir string) bool) bool {
	for i := range len(name) {
		if name[i] == '/' && condition(name[:i]) {
			return true
		}
	}
	return false
}
