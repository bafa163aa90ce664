package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/spool"
)

// This file reads the shell patterns match and exclude, and detects their confusion with the regular expressions filter
// and ignore.

func isPatternSetting(name string) bool {
	return name == "match" || name == "exclude" || name == "send_last"
}

// shellSettings maps each regular expression to the setting that takes shell patterns for the same purpose.
var shellSettings = map[string]string{"filter": "match", "ignore": "exclude"}

// patterns reads one shell pattern or a list of them.
func (f fileReader) patterns(to *[]string, setting string) decodeFunc {
	return f.oneOrList(func(n ast.Node, path string) {
		text, ok := f.str(n, path)
		if !ok {
			return
		}
		if mistake, remedy := checkPattern(setting, text); mistake != "" {
			f.problems.add(f.at(n), remedy, "%s: %s", setting, mistake)
			return
		}
		*to = append(*to, text)
	})
}

// checkPattern describes a pattern that cannot do what it seems to say. The results are empty for any other pattern.
func checkPattern(setting, text string) (mistake, remedy string) {
	p, err := spool.ParsePattern(text)
	_, selectorErr := spool.ParseSelector(text)
	if err := cmp.Or(err, selectorErr, spool.CheckNoList(text)); err != nil {
		return err.Error(), "the setting takes shell patterns, such as '*.csv'"
	}
	for _, glob := range p.Alternatives() {
		switch {
		case !isPrintable(text):
			return quote(text) + " has a control character", "write ? in its place"
		case glob == "/", strings.HasPrefix(glob, "//"), strings.HasPrefix(glob, "./"):
			return quote(text) + " matches nothing", "give the path below the directory, such as '*.csv' or 'eu/*.csv'"
		case setting == "send_last" && strings.HasSuffix(glob, "/"):
			return quote(text) + " names a directory, but " + setting + " selects only files", "write " + quote(glob+"*") + " for the files in it"
		}
	}
	return "", ""
}

// parsePatterns omits invalid patterns, which the reader has reported.
func parsePatterns(texts []string) (all spool.Patterns) {
	for _, text := range texts {
		if p, err := spool.ParseSelector(text); err == nil && text != "" {
			all = append(all, p)
		}
	}
	return all
}

func (u Uploader) checkMatch(k checker) {
	for _, text := range u.Match {
		below := strings.TrimPrefix(strings.TrimPrefix(text, "/"), "**/")
		if strings.Contains(below, "/") && !u.Subdirectories {
			k.problem("match", "turn on subdirectories, or remove the directory from the pattern", "match %s has a directory, but subdirectories is off", quote(text))
		}
	}
}

// selectingRegexp reads filter or ignore. Most shell patterns, such as *.csv, are invalid regular expressions.
func (f fileReader) selectingRegexp(to **regexp.Regexp) decodeFunc {
	return func(n ast.Node, path string) {
		if s, isText := n.(*ast.StringNode); isText && looksLikeShellPattern(s.Value) {
			if _, err := regexp.Compile(s.Value); err != nil {
				name := settingName(path)
				f.problems.add(f.at(n), shellRemedy(name, s.Value), "%s: invalid regular expression: %s is a shell pattern", name, quote(s.Value))
				return
			}
		}
		f.regexp(to)(n, path)
	}
}

var (
	// regexpSyntax matches syntax that is usual only in regular expressions. The $ of ~$* does not count.
	regexpSyntax = regexp.MustCompile(`^\^|[\\(+]|\$($|\|)|\]\*|\{\d`)
	// shellWildcard matches a wildcard that makes little sense as a repetition.
	shellWildcard = regexp.MustCompile(`(^|[^.])\*|^\?|\?\?`)
	// anchoredOrEscaped matches syntax that makes little sense in a shell pattern.
	anchoredOrEscaped = regexp.MustCompile(`^\^|\\\.|\.\w+\$$`)
)

func looksLikeShellPattern(text string) bool {
	return shellWildcard.MatchString(text) && !regexpSyntax.MatchString(text)
}

// shellRemedy says how to replace filter or ignore, in a file and on a command line.
func shellRemedy(name, text string) string {
	if strings.Contains(text, "|") {
		text = "{" + strings.ReplaceAll(text, "|", ",") + "}"
	}
	text = strings.TrimPrefix(strings.TrimPrefix(text, "/"), "**/")
	setting := shellSettings[name]
	options := Options{name: "", setting: text}.Words()
	return fmt.Sprintf("replace it with %s: %q, or with the options %s", setting, text, ShellWord(strings.Join(options, ",")))
}

// matchesEverything tests a few names that have nothing in common.
func matchesEverything(matches func(name string) bool) bool {
	return !slices.ContainsFunc([]string{"a", "Z", "7", "_", "é ü.tmp", "x/index.html"}, func(name string) bool { return !matches(name) })
}

// patternWarnings warns about valid patterns that probably select other files than the operator intends.
func (c Config) patternWarnings(ps *Problems) {
	for i, u := range c.Uploaders {
		k := c.checker(ps, fmt.Sprintf("uploaders[%d]", i))
		warnOfRegexp(k, "filter", u.Filter, "it has no effect")
		warnOfRegexp(k, "ignore", u.Ignore, "no file is sent")
		warnOfShellPatterns(k, "filter", u.Match)
		warnOfShellPatterns(k, "ignore", u.Exclude)
		excluded := parsePatterns(u.Exclude)
		if matchesEverything(func(name string) bool { return excluded.Matches(name, "") }) {
			k.problem("exclude", "exclude overrides match, so use only match to select the files to send", "exclude matches every name, so no file is sent")
		}
	}
}

// warnOfRegexp checks filter or ignore. effect is the consequence of matching every name.
func warnOfRegexp(k checker, name string, re *regexp.Regexp, effect string) {
	if re == nil {
		return
	}
	text := re.String()
	isShellPattern := looksLikeShellPattern(text)
	remedy := "remove it, or use " + shellSettings[name] + " with a shell pattern such as '*.log'"
	if isShellPattern {
		remedy = shellRemedy(name, text)
	}
	if matchesEverything(re.MatchString) {
		k.problem(name, remedy, "%s %s is a regular expression that matches every name, so %s", name, quote(text), effect)
	} else if isShellPattern {
		k.problem(name, remedy, "%s %s looks like a shell pattern, but is a regular expression and matches other names", name, quote(text))
	}
}

// warnOfShellPatterns checks match or exclude. The caller selects the setting by its counterpart for regular
// expressions, filter or ignore.
func warnOfShellPatterns(k checker, regexpSetting string, texts []string) {
	name := shellSettings[regexpSetting]
	for _, text := range texts {
		if anchoredOrEscaped.MatchString(text) {
			k.problem(name, "write a shell pattern such as '*.csv', or use "+regexpSetting, "%s %s looks like a regular expression, but is a shell pattern", name, quote(text))
		}
	}
}
