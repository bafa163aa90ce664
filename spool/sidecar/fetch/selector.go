package fetch

import (
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// obstacle says why a file waits on the server, and what the operator can do.
type obstacle struct{ reason, remedy string }

const excludeRemedy = ", or leave it out with --exclude"

// The obstacles that follow from a name.
var (
	hiddenName = &obstacle{
		"its name begins with a dot, which an outbox does not accept", "ask the partner to rename it, or leave such files out with --exclude '.*'",
	}
	temporaryName = &obstacle{
		"it has a temporary name",
		"if such files are finished, spell out their ending in a --match, as in --match '*' --match '*.TMP', and set final_names on the outbox; " +
			"otherwise ask the partner to finish the file" + excludeRemedy,
	}
	systemName = &obstacle{
		"it has the name of a system or lock file, which an outbox leaves out",
		"spell out the name in a --match, as in --match '*' --match Thumbs.db, and set final_names on the outbox" + excludeRemedy,
	}
	temporaryDir = &obstacle{
		"its directory has a temporary name", "ask the partner to rename the directory, name it in the URL of another `fetch`" + excludeRemedy,
	}
	moveToInOtherCase = &obstacle{
		"this directory is left out, because it differs from --move-to only in case",
		"if it is the same directory, give --move-to as a relative path in the server's spelling; otherwise choose another --move-to" + excludeRemedy,
	}
)

// selector decides which remote names concern the fetcher.
type selector struct {
	cfg    *Config
	moveTo moveTarget
}

// enters reports whether a listing includes a directory whose parent it includes. It returns an obstacle if the
// operator may not have meant to leave the directory out.
func (s selector) enters(dir string) (bool, *obstacle) {
	switch name := path.Base(dir); {
	case !s.cfg.Subdirectories, isHidden(name), sidecar.IsSystemEntry(name, true), s.cfg.Exclude.MatchesDir(dir), s.moveTo.is(dir):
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

// selects reports whether the operator wants a listed file. It returns an obstacle if the file cannot be fetched under its name.
func (s selector) selects(name string) (bool, *obstacle) {
	dir, base := path.Split(name)
	ending := spool.IncompleteSuffix(name)
	if slices.ContainsFunc(s.cfg.Match, func(p spool.Pattern) bool { return ending != "" && p.MatchesWithEnding(name, ending) }) {
		ending = ""
	}
	switch {
	case s.cfg.Exclude.Matches(name, ending), !s.cfg.Match.Selects(name, ending):
		return false, nil
	case isHidden(base): // a name without an extension, such as .profile or .keep, is no data unless a pattern spells out its dot
		return strings.Contains(base[1:], ".") || !s.cfg.Match.Selects(dir+base[1:], ""), hiddenName
	case anyParent(name, isTemporaryDir):
		return true, temporaryDir
	case ending != "":
		return true, temporaryName
	case sidecar.IsSystemEntry(base, false) && !s.namesSystemEntry(name):
		return true, systemName
	}
	return true, nil
}

// namesSystemEntry reports whether a file matches a pattern that asks for system entries, such as Thumbs.db or ~$*.
func (s selector) namesSystemEntry(name string) bool {
	isSystem := func(glob string) bool { return sidecar.IsSystemEntry(glob, false) }
	return slices.ContainsFunc(s.cfg.Match, func(p spool.Pattern) bool {
		return p.Matches(name) && slices.ContainsFunc(p.Alternatives(), isSystem)
	})
}

func isHidden(name string) bool { return strings.HasPrefix(name, ".") }

// isTemporaryDir reports whether an outbox would wait for a directory to be renamed.
func isTemporaryDir(dir string) bool {
	return spool.IncompleteSuffix(dir) != "" || path.Base(dir) == "_temporary"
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
