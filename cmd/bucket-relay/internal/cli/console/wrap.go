package console

import (
	"io"
	"regexp"
	"strings"
	"sync"
	"unicode/utf8"
)

// minRoom is the narrowest column of wrapped text that is still easy to read.
const minRoom = 40

// unbreakable matches a word with the spaces before it. A command counts as a part of one word.
var unbreakable = sync.OnceValue(func() *regexp.Regexp {
	const (
		argument   = `\\.|'[^']*'|"[^"]*"`
		backticked = "`(?:" + argument + "|[^`])*`"
		quoted     = `\B'[^']*'`
		bare       = `\b(?:sudo|with:|run:) (?:` + argument + `|[^;])*` // it ends with its clause
	)
	return regexp.MustCompile(` *(?:` + backticked + `|` + quoted + `|` + bare + `|[^ ])+`)
})

// Wrap returns a prefix and a printable text. If w is a terminal, the text is broken into lines that are indented to the
// end of the prefix. A command stays on one line, even if it is too long, so that it can be pasted.
func Wrap(w io.Writer, prefix, text string) string {
	width, isTerminal := Width(w)
	if !isTerminal {
		return prefix + text
	}
	return wrap(prefix, text, width)
}

func wrap(prefix, text string, width int) string {
	indent := utf8.RuneCountInString(prefix)
	var b strings.Builder
	b.WriteString(prefix)
	column := indent
	for _, word := range unbreakable().FindAllString(text, -1) {
		if column > indent && column+utf8.RuneCountInString(word) >= width {
			b.WriteString("\n" + strings.Repeat(" ", indent))
			word = strings.TrimLeft(word, " ")
			column = indent
		}
		b.WriteString(word)
		column += utf8.RuneCountInString(word)
	}
	return b.String()
}

// wrapNote wraps a line of a table that has text only in its last column. The text moves left if that column is too narrow.
func wrapNote(line string, width int) string {
	text := strings.TrimLeft(line, " ")
	indent := len(line) - len(text)
	if width-indent < min(minRoom, utf8.RuneCountInString(text)+1) {
		indent = 4
	}
	return wrap(strings.Repeat(" ", indent), text, width)
}
