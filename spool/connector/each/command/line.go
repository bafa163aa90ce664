package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	inputPlaceholder  = "{}"
	resultPlaceholder = "{result}"
	misspelledResult  = "{results}"
	shellVariable     = "$" + resultPlaceholder // belongs to a script, and is no placeholder
)

// safeArgChars lists the characters that may accompany a placeholder in an argument, because no shell or
// interpreter treats them as code.
const safeArgChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=@%:,./"

// Line is a program and its arguments, with their placeholders.
type Line struct {
	Words []string
	// HasResults makes {result} a placeholder. Otherwise it is text.
	HasResults bool
}

// Paths holds the values of the placeholders.
type Paths struct {
	Input  string // for {}
	Result string // for {result}
}

// Validate reports every way in which the line could run the name of a file as code.
func (l Line) Validate() error {
	var found []error
	for _, word := range l.Words {
		if l.HasResults && strings.HasPrefix(word, misspelledResult) {
			found = append(found, fmt.Errorf("%s in %q is no placeholder: write %s", misspelledResult, word, resultPlaceholder))
		}
		rest := l.expand(word, Paths{})
		if rest == word || strings.Trim(rest, safeArgChars) == "" {
			continue
		}
		placeholder, example := inputPlaceholder, scriptExample
		if !strings.Contains(word, inputPlaceholder) {
			placeholder = resultPlaceholder
		}
		if l.HasResults {
			example = resultExample
		}
		found = append(found, fmt.Errorf("%s in %q would run a file name as code: pass it as a separate argument, as in: %s", placeholder, word, example))
	}
	return errors.Join(append(found, l.checkSystem(), checkScriptBlock(l.Words))...)
}

// HasStrayResult reports whether a word looks like a path with {result}, although that is no placeholder.
func (l Line) HasStrayResult() bool {
	return !l.HasResults && slices.ContainsFunc(l.Words, func(word string) bool {
		before, after, has := strings.Cut(word, resultPlaceholder)
		return has && strings.Trim(before+after, safeArgChars) == ""
	})
}

// Warnings returns the likely mistakes in a valid line.
func (l Line) Warnings() (found []error) {
	if l.HasStrayResult() {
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
	if !l.HasResults || !strings.Contains(word, resultPlaceholder) {
		return strings.ReplaceAll(word, inputPlaceholder, p.Input)
	}
	return strings.NewReplacer(shellVariable, shellVariable, resultPlaceholder, p.Result, inputPlaceholder, p.Input).Replace(word)
}

func (l Line) hasPlaceholder(word string) bool { return l.expand(word, Paths{}) != word }

// readsStdin reports whether the input is the command's standard input.
func (l Line) readsStdin() bool {
	return !slices.ContainsFunc(l.Words, func(word string) bool { return strings.Contains(word, inputPlaceholder) })
}
