package config

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// maxSurveyed limits the entries that are read to find a file that match selects.
const maxSurveyed = 100_000

// SelectionWarnings warns about patterns that users of rsync or git may misread, and about a match that selects none of
// the present files. It reads the directories. Only set-up and check show these warnings, because the patterns may be
// right, and must not change the status of a node that has always had them.
func (c Config) SelectionWarnings() (ps Problems) {
	for i, u := range c.Uploaders {
		k := c.checker(&ps, fmt.Sprintf("uploaders[%d]", i))
		warnOfForeignPatterns(k, "match", u.Match)
		warnOfForeignPatterns(k, "exclude", u.Exclude)
		c.warnOfOwnResults(k, u)
		if len(u.Match) == 0 || c.source.probes.isHung(u.Dir()) {
			continue
		}
		if example := unmatchedExample(u); example != "" {
			k.problem("match", "if such files should be sent, correct the pattern: it must match the whole name, in the same case, and a directory needs a slash, as in logs/",
				"match %s selects none of the files in %s, such as %s", quote(strings.Join(u.Match, " ")), u.Dir(), quote(example))
		}
	}
	return ps
}

func warnOfForeignPatterns(k checker, setting string, texts []string) {
	for _, text := range texts {
		if strings.HasPrefix(text, "!") {
			k.problem(setting, `use match for the files to send and exclude for the others, or write \! for a name that begins with !`,
				"%s %s matches only names that begin with !, which does not negate a pattern", setting, quote(text))
			continue
		}
		p, _ := spool.ParsePattern(text) // the reader has checked it
		if i := slices.IndexFunc(p.Alternatives(), hasBareInnerSlash); i >= 0 {
			glob := p.Alternatives()[i]
			k.problem(setting, fmt.Sprintf("write %s to keep that, or %s for every depth", quote("/"+glob), quote("**/"+glob)),
				"%s %s applies only at the top of the directory, but rsync applies such a pattern at every depth", setting, quote(text))
		}
	}
}

func hasBareInnerSlash(glob string) bool {
	statesDepth := strings.HasPrefix(glob, "/") || strings.HasPrefix(glob, "**/")
	return !statesDepth && strings.Contains(strings.TrimSuffix(glob, "/"), "/")
}

// unmatchedExample returns a file that only match leaves out. It returns "" if match selects any file, or if the
// directory is too large or cannot be read.
func unmatchedExample(u Uploader) (example string) {
	selection := u.Selection()
	others := selection
	others.Match = nil
	visited := 0
	isRefuted := false
	err := fs.WalkDir(os.DirFS(u.Dir()), ".", func(name string, entry fs.DirEntry, err error) error {
		if name == "." || err != nil {
			return err
		}
		visited++
		e := intake.Entry{Name: name}
		e.Stat.Mode = entry.Type()
		isCandidate := others.Judge(e).Decision == intake.Send
		switch {
		case visited > maxSurveyed, entry.Type().IsRegular() && isCandidate && selection.Sends(name):
			isRefuted = true
			return fs.SkipAll
		case entry.IsDir() && !isCandidate:
			return fs.SkipDir
		case !entry.IsDir() && isCandidate:
			example = cmp.Or(example, name)
		}
		return nil
	})
	if err != nil || isRefuted {
		return ""
	}
	return example
}
