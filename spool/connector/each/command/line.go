package command

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	inputPlaceholder  = "{}"
	resultPlaceholder = "{result}"
	dirPlaceholder    = "{result-dir}"
	misspelledResult  = "{results}"
)

// safeArgChars lists the characters that may accompany a placeholder in an argument, because no shell or
// interpreter treats them as code.
const safeArgChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=@%:,./"

var (
	// codeOption matches the options whose value an interpreter runs, such as -c, -e, -ec, -lane and --eval.
	codeOption = regexp.MustCompile(`^(-[a-zA-Z]{0,3}[ceE]|(?i:--?(command|eval|exec|execute|expression)|/[ck]))$`)
	// shellCodeOption matches the options of a shell that include -c.
	shellCodeOption = regexp.MustCompile(`^-[a-zA-Z]*c[a-zA-Z]*$`)
)

// Line is a program and its arguments, with their placeholders.
type Line struct {
	Words []string
	// HasResults makes {result} and {result-dir} placeholders. Otherwise they are text.
	HasResults bool
}

// Paths holds the values of the placeholders.
type Paths struct {
	Input     string // for {}
	Result    string // for {result}
	ResultDir string // for {result-dir}
}

// Validate reports every way in which the line could run the name of a file as code.
func (l Line) Validate() error {
	var found []error
	for i, word := range l.Words {
		if l.HasResults && strings.HasPrefix(word, misspelledResult) {
			found = append(found, fmt.Errorf("%s in %q is no placeholder: write %s", misspelledResult, word, resultPlaceholder))
		}
		rest := l.expand(word, Paths{})
		if rest == word || strings.Trim(rest, safeArgChars) == "" {
			continue
		}
		if l.beginsWithOnlyPlaceholder(word) && !expectsCode(l.Words[:i]) {
			continue
		}
		placeholder, example := inputPlaceholder, scriptExample
		if !strings.Contains(word, inputPlaceholder) {
			placeholder = resultPlaceholderIn(word)
		}
		if l.HasResults {
			example = resultExample
		}
		found = append(found, fmt.Errorf("%s in %q would run a file name as code: pass it as a separate argument, as in: %s", placeholder, word, example))
	}
	return errors.Join(append(found, l.checkSystem(), checkScriptBlock(l.Words))...)
}

// beginsWithOnlyPlaceholder reports whether a word is a path with a suffix, as in "{}[0]".
func (l Line) beginsWithOnlyPlaceholder(word string) bool {
	const mark = "\x00" // no argument can contain it
	suffix, begins := strings.CutPrefix(l.expand(word, Paths{mark, mark, mark}), mark)
	return begins && !strings.Contains(suffix, mark)
}

// expectsCode reports whether the argument after these words may be code. A shell allows further options after -c.
func expectsCode(before []string) bool {
	if len(before) > 0 && codeOption.MatchString(before[len(before)-1]) {
		return true
	}
	shell := slices.IndexFunc(before, isShell)
	if shell < 0 {
		return false
	}
	options := before[shell+1:]
	for i, word := range options {
		isValue := i > 0 && strings.HasSuffix(strings.ToLower(options[i-1]), "o") // as in -o pipefail
		if !isValue && strings.IndexAny(word, "-+") != 0 {
			return false // the shell has got its script
		}
	}
	return slices.ContainsFunc(options, shellCodeOption.MatchString)
}

// resultPlaceholderIn returns the placeholder for results that a word contains, or "".
func resultPlaceholderIn(word string) string {
	for _, placeholder := range []string{resultPlaceholder, dirPlaceholder} {
		if strings.Contains(word, placeholder) {
			return placeholder
		}
	}
	return ""
}

// HasStrayResult reports whether a word is a plain path with {result} or {result-dir}, although that is no placeholder.
func (l Line) HasStrayResult() bool {
	return !l.HasResults && slices.ContainsFunc(l.Words, func(word string) bool {
		placeholder := resultPlaceholderIn(word)
		before, after, _ := strings.Cut(word, placeholder)
		return placeholder != "" && strings.Trim(before+after, safeArgChars) == ""
	})
}

// mayHaveStrayResult also finds a word such as "{result} - 720p.mp4". That may as well be a filter of jq.
func (l Line) mayHaveStrayResult() bool {
	beginsWithResult := func(word string) bool {
		return strings.HasPrefix(word, resultPlaceholder) || strings.HasPrefix(word, dirPlaceholder)
	}
	return l.HasStrayResult() || (!l.HasResults && slices.ContainsFunc(l.Words, beginsWithResult))
}

// Warnings returns the likely mistakes in a valid line.
func (l Line) Warnings() (found []error) {
	if l.mayHaveStrayResult() {
		found = append(found, errors.New(resultPlaceholder+" is plain text without --results, so no file that the command writes there is published; "+
			"to publish such files, add --results DIRECTORY"))
	}
	if err := l.CheckLineEndings(); err != nil && isShell(l.Words[0]) { // a shell runs such a script, with wrong arguments
		found = append(found, err)
	}
	return found
}

// expand replaces the placeholders in a word. It makes one pass, because a file's name may itself contain one.
func (l Line) expand(word string, p Paths) string {
	if !l.HasResults || resultPlaceholderIn(word) == "" {
		return strings.ReplaceAll(word, inputPlaceholder, p.Input)
	}
	return strings.NewReplacer(
		"$"+resultPlaceholder, "$"+resultPlaceholder, // these two are variables of a script
		"$"+dirPlaceholder, "$"+dirPlaceholder,
		resultPlaceholder, p.Result,
		dirPlaceholder, p.ResultDir,
		inputPlaceholder, p.Input,
	).Replace(word)
}

func (l Line) hasPlaceholder(word string) bool { return l.expand(word, Paths{}) != word }

// readsStdin reports whether the input is the command's standard input.
func (l Line) readsStdin() bool {
	return !slices.ContainsFunc(l.Words, func(word string) bool { return strings.Contains(word, inputPlaceholder) })
}
