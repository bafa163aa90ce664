package spool

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Patterns is the value of match or exclude in an outbox, a copied directory or a fetcher.
type Patterns []Pattern

// Matches reports whether a pattern matches a file. ending is the temporary ending of the name, or "". An unfinished file
// also matches under the name that it will get.
func (ps Patterns) Matches(name, ending string) bool {
	final := name[:len(name)-len(ending)]
	return slices.ContainsFunc(ps, func(p Pattern) bool {
		return p.Matches(name) || (ending != "" && p.Matches(final))
	})
}

// Selects is like Matches, but an empty list selects every file.
func (ps Patterns) Selects(name, ending string) bool {
	return len(ps) == 0 || ps.Matches(name, ending)
}

// MatchesDir reports whether a pattern matches a directory. A pattern that ends with a slash matches only directories.
func (ps Patterns) MatchesDir(dir string) bool {
	for _, p := range ps {
		if strings.TrimSuffix(p.text, "/") == dir || p.paths.matchesDir(dir) {
			return true
		}
		for glob := range strings.SplitSeq(p.globs, "\x00") {
			if matchesGlob(strings.TrimSuffix(glob, "/"), dir) {
				return true
			}
		}
	}
	return false
}

// matchesGlob applies one alternative of a Pattern.
func matchesGlob(glob, name string) bool {
	if !strings.Contains(glob, "/") {
		name = path.Base(name)
	}
	matched, _ := path.Match(glob, name) // ParsePattern has checked the syntax
	return matched
}

// ParseSelector is [ParsePattern] for the settings that select the files of a directory. It adds four forms:
//
//   - A leading slash anchors the pattern at the top: /build.
//   - ** also matches slashes. A leading **/ and an inner /**/ stand for any number of directories, including none.
//   - A set may have the classes of POSIX, which cover ASCII: [[:digit:]].
//   - A pattern that ends with a slash also matches everything below the directories that it matches: logs/.
//
// Commands keep ParsePattern, in which these forms have other meanings.
func ParseSelector(text string) (Pattern, error) {
	p, err := ParsePattern(text)
	if err != nil {
		return Pattern{}, err
	}
	var plain []string
	p.paths = &pathGlobs{}
	for _, glob := range p.Alternatives() {
		isPlain := !strings.HasPrefix(glob, "/") && !strings.Contains(glob, "**") && !classInSet.MatchString(glob)
		if isPlain {
			plain = append(plain, glob)
		}
		if isPlain && !strings.HasSuffix(glob, "/") {
			continue
		}
		if err := p.paths.add(glob); err != nil && !isPlain {
			return Pattern{}, fmt.Errorf("the pattern %q %w", text, err)
		}
	}
	p.globs = strings.Join(plain, "\x00")
	return p, nil
}

// classInSet matches a glob that has a class in a set. [:digit:] alone is an ordinary set.
var classInSet = regexp.MustCompile(`^(\\.|[^\\])*\[(\\.|[^\]\\])*\[:(` + strings.Join(slices.Sorted(maps.Keys(classRanges)), "|") + `):\]`)

// pathGlobs has the alternatives of a Pattern that path.Match cannot apply. A nil value matches nothing.
type pathGlobs struct{ all []pathGlob }

type pathGlob struct {
	wildcard
	isDir bool // the pattern ends with a slash
}

func (g *pathGlobs) add(glob string) error {
	glob, isDir := strings.CutSuffix(glob, "/")
	rest, isAtAnyDepth := strings.CutPrefix(strings.TrimPrefix(glob, "/"), "**/")
	w := wildcard{glob: rest, isAnchored: !isAtAnyDepth && strings.Contains(glob, "/"), skipsDirs: true}
	if err := w.prepare(); err != nil {
		return err
	}
	g.all = append(g.all, pathGlob{w, isDir})
	return nil
}

func (g *pathGlobs) matchesFile(name string) bool {
	return g != nil && slices.ContainsFunc(g.all, func(p pathGlob) bool { return p.matchesFile(name) })
}

func (g *pathGlobs) matchesDir(dir string) bool {
	return g != nil && slices.ContainsFunc(g.all, func(p pathGlob) bool { return p.matches(dir) })
}

func (p *pathGlob) matchesFile(name string) bool {
	return slices.ContainsFunc(p.ends(name), func(end int) bool {
		rest := name[end:]
		if p.isDir {
			return strings.HasPrefix(rest, "/")
		}
		return rest == "" || rest == "/" // the name of an empty directory of a tree ends with a slash
	})
}

// maxExcludeRules limits the memory of the rules, and the work for each entry.
const maxExcludeRules = 10_000

// ExcludeRules has the rules of a file for rsync's --exclude-from, with the meaning that "FILTER RULES" in rsync(1) gives
// them. The top of the transfer is the directory itself, as in "rsync DIR/". A nil value excludes nothing. It is safe for
// concurrent use.
type ExcludeRules struct{ rules []excludeRule }

type excludeRule struct {
	line string
	wildcard
	includes bool
	onlyDirs bool
	// coversDir marks a pattern such as dir/***, which also matches the directory itself.
	coversDir bool
}

// filterSyntax matches the rules that only rsync's --filter understands. --exclude-from takes them as names, so a
// filter file would silently exclude nothing.
var filterSyntax = regexp.MustCompile(`^([-+],?[/!Csrpx]+ |[.:],?[-+Cenwsrp/]* |[HSPR] |(exclude|include|merge|dir-merge|hide|show|protect|risk)[ ,])`)

// ParseExcludeRules parses the content of a file. Unlike rsync, it applies [DecodeBOM], and rejects a rule that can
// match nothing. An error has the number of the line but not its text, which the reader may have no right to see.
func ParseExcludeRules(text string) (*ExcludeRules, error) {
	all := &ExcludeRules{}
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(DecodeBOM([]byte(text))))
	number := 0
	for line := range strings.SplitSeq(text, "\n") {
		number++
		switch {
		case strings.Contains(line, "\x00"):
			return nil, fmt.Errorf("line %d has a NUL byte; save the file as UTF-8, with one rule on each line", number)
		case line == "", line[0] == '#', line[0] == ';':
		case line == "!":
			all.rules = nil
		case len(all.rules) == maxExcludeRules:
			return nil, fmt.Errorf("line %d exceeds the limit of %d rules", number, maxExcludeRules)
		default:
			rule, err := parseExcludeRule(line)
			if err != nil {
				return nil, fmt.Errorf("line %d %w", number, err)
			}
			all.rules = append(all.rules, rule)
		}
	}
	return all, nil
}

// Excludes reports whether the first rule that matches an entry excludes it. The caller must ask about each parent too.
func (x *ExcludeRules) Excludes(name string, isDir bool) bool {
	if x == nil {
		return false
	}
	name = widenBytes(name)
	for i := range x.rules {
		if rule := &x.rules[i]; rule.applies(name, isDir) {
			return !rule.includes
		}
	}
	return false
}

// String returns the rules without the comments, in a form that [ParseExcludeRules] reads.
func (x *ExcludeRules) String() string {
	if x == nil {
		return ""
	}
	var text strings.Builder
	for _, rule := range x.rules {
		text.WriteString(rule.line + "\n")
	}
	return text.String()
}

// parseExcludeRule returns an error that continues a sentence about the line.
func parseExcludeRule(line string) (rule excludeRule, err error) {
	if filterSyntax.MatchString(line) {
		return rule, errors.New(`is a rule for rsync's --filter; write "- PATTERN" to exclude or "+ PATTERN" to include, also if the line is a name`)
	}
	rule.line = line
	glob := line
	rule.includes = strings.HasPrefix(line, "+ ")
	if rule.includes || strings.HasPrefix(line, "- ") {
		glob = line[len("- "):]
	}
	glob, rule.onlyDirs = strings.CutSuffix(glob, "/")
	rule.coversDir = strings.HasSuffix(glob, "***")
	glob, rule.isAnchored = strings.CutPrefix(glob, "/")
	rest, hasSlash := strings.CutPrefix(strings.TrimLeft(glob, "*"), "/")
	if !rule.isAnchored && hasSlash && strings.HasPrefix(glob, "**") {
		glob = rest // a leading **/ also matches at the top
	}
	switch {
	case glob == "":
		return rule, errors.New("has no pattern")
	case len(glob) > MaxPathBytes:
		return rule, fmt.Errorf("is longer than %d bytes", MaxPathBytes)
	case !strings.ContainsAny(line, "*?["): // a backslash quotes only in a pattern with a wildcard
		glob = strings.ReplaceAll(glob, `\`, `\\`)
	}
	rule.glob = widenBytes(glob)
	err = rule.prepare()
	return rule, err
}

func (r *excludeRule) applies(name string, isDir bool) bool {
	if isDir && r.coversDir {
		return r.matches(name + "/")
	}
	return (isDir || !r.onlyDirs) && r.matches(name)
}

// widenBytes turns each byte into one character, because rsync's ? and sets match single bytes.
func widenBytes(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return text
	}
	wide := make([]rune, len(text))
	for i := range len(text) {
		wide[i] = rune(text[i])
	}
	return string(wide)
}
