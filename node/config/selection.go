package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// This file has the settings that select an outbox's files. It reads the shell patterns of match, exclude and an exclude
// file, and detects their confusion with the regular expressions filter and ignore.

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

// OptionExcludeFrom is the only option whose value is the path of a file.
const OptionExcludeFrom = "exclude_from"

const maxExcludeFileBytes = 1 << 20

// ExcludeFile is the value of exclude_from. It is not among [Config.Files], because it belongs to the operator: no command
// changes its owner, and a copied directory sends it like any other file.
type ExcludeFile struct {
	Path string // absolute

	rules *spool.ExcludeRules // nil until load succeeds
	err   error
}

// String returns the path, as the option has it.
func (x *ExcludeFile) String() string { return x.Path }

// load reads the file. It gives up on a disk that hangs, whose goroutine stays until the disk responds.
func (x *ExcludeFile) load() {
	done := make(chan ExcludeFile, 1)
	go func(path string) {
		rules, err := readExcludeRules(path)
		done <- ExcludeFile{path, rules, err}
	}(x.Path)
	select {
	case *x = <-done:
	case <-time.After(strictProbeTimeout):
		x.err = errors.New("its disk does not respond")
	}
}

// Rules returns the text of the rules, or "" if the file is nil or unusable.
func (x *ExcludeFile) Rules() string {
	if x == nil {
		return ""
	}
	return x.rules.String()
}

// Err returns why the file is unusable, or nil. The file may be nil.
func (x *ExcludeFile) Err() error {
	if x == nil || x.err == nil {
		return nil
	}
	return fmt.Errorf("exclude_from: cannot use %s: %w", x.Path, x.err)
}

// rulesInForce excludes everything if the file is unusable, so that no entry is sent that the file may exclude.
func (x *ExcludeFile) rulesInForce() *spool.ExcludeRules {
	if x == nil {
		return nil
	}
	if x.rules == nil {
		everything, _ := spool.ParseExcludeRules("*") // it is valid
		return everything
	}
	return x.rules
}

// content returns what a reload compares. A change of a comment reopens nothing.
func (x *ExcludeFile) content() string {
	if x == nil {
		return ""
	}
	return fmt.Sprintf("%q %v %s", x.Path, x.err, x.rules)
}

func readExcludeRules(path string) (*spool.ExcludeRules, error) {
	file, err := safepath.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return nil, Cause(err)
	}
	defer func() { _ = file.Close() }() // it was only read
	info, err := file.Stat()
	if err != nil {
		return nil, Cause(err)
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file")
	}
	text, err := io.ReadAll(io.LimitReader(file, maxExcludeFileBytes+1))
	if err != nil {
		return nil, Cause(err)
	}
	if len(text) > maxExcludeFileBytes {
		return nil, errors.New("it is larger than 1 MiB")
	}
	return spool.ParseExcludeRules(string(text))
}

// excludeFile reads only the path, so that checking an option opens no file.
func (f fileReader) excludeFile(to **ExcludeFile) decodeFunc {
	return func(n ast.Node, path string) {
		var file ExcludeFile
		f.path(&file.Path)(n, path)
		if file.Path != "" {
			*to = &file
		}
	}
}

// loadExcludeFiles reads the files of exclude_from. At the start, an unusable file is a fault that stops only its own
// directory. It makes a reload fail, so that the previous rules stay in force.
func (c *Config) loadExcludeFiles(isReload bool) (ps Problems) {
	for _, u := range c.Uploaders {
		if u.ExcludeFrom != nil {
			u.ExcludeFrom.load()
		}
	}
	c.checkExcludeFiles(&ps)
	if isReload {
		for i := range ps {
			ps[i].stops = [2]string{}
		}
	}
	return ps
}

func (c Config) checkExcludeFiles(ps *Problems) {
	remedy := message.Format("correct the file or the setting, and let the node's user read the file; a running node then needs %s", message.Run("reload").Mention())
	for i, u := range c.Uploaders {
		err := u.ExcludeFrom.Err()
		if err == nil {
			continue
		}
		at := c.At(fmt.Sprintf("uploaders[%d].%s", i, OptionExcludeFrom))
		ps.Add(at, remedy, "%v", err)
		ps.markFaults(len(*ps)-1, u.Dir())
	}
}

// checkExcludeFilePlaces rejects a file that an outbox would move away, or that a sender could replace.
func (c Config) checkExcludeFilePlaces(ps *Problems, dirs []Directory) {
	for i, u := range c.Uploaders {
		if u.ExcludeFrom == nil || u.ExcludeFrom.err != nil {
			continue
		}
		holders := holdersOf(u.ExcludeFrom.Path)
		for _, dir := range dirs {
			isSpool := dir.Role == roleOutbox || dir.Role == roleInbox
			if isSpool && slices.ContainsFunc(holders, dir.contains) {
				ps.add(c.At(fmt.Sprintf("uploaders[%d].%s", i, OptionExcludeFrom)), "move the file out of that directory",
					"exclude_from: %s is in %s %s, where it could be removed or replaced", u.ExcludeFrom.Path, dir.Role, dir.Path)
				ps.markFaults(len(*ps)-1, u.Dir())
			}
		}
	}
}
