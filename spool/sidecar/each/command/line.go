package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// inputPlaceholder stands for the path of the input.
const inputPlaceholder = "{}"

// safeArgChars lists the characters that may accompany a placeholder in an argument, because no shell or
// interpreter treats them as code.
const safeArgChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=@%:,./"

// Line is a program and its arguments, with their placeholders.
type Line struct {
	Words []string
}

// Paths holds the values of the placeholders.
type Paths struct {
	Input string
}

// Validate reports every way in which the line could run the name of a file as code.
func (l Line) Validate() error {
	var found []error
	for _, word := range l.Words {
		rest := l.expand(word, Paths{})
		if rest != word && strings.Trim(rest, safeArgChars) != "" {
			found = append(found, fmt.Errorf("{} in %q would run a file name as code: pass it as a separate argument, as in: %s", word, scriptExample))
		}
	}
	return errors.Join(append(found, l.checkSystem(), checkScriptBlock(l.Words))...)
}

// expand replaces the placeholders in a word.
func (l Line) expand(word string, p Paths) string {
	return strings.ReplaceAll(word, inputPlaceholder, p.Input)
}

func (l Line) hasPlaceholder(word string) bool { return l.expand(word, Paths{}) != word }

// readsStdin reports whether the input is the command's standard input.
func (l Line) readsStdin() bool {
	return !slices.ContainsFunc(l.Words, func(word string) bool { return strings.Contains(word, inputPlaceholder) })
}
