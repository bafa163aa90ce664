package console

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"

	"github.com/mattn/go-runewidth"
)

// Right is a prefix for a column heading that right-aligns the column.
const Right = ">"

// Table prints rows in columns. The last column is free text and never padded.
type Table struct {
	right []bool     // whether each column is right-aligned
	rows  [][]string // the headings first; all rows have the same length
}

// NewTable returns a table with the given headings and no rows.
func NewTable(heads ...string) *Table {
	t := &Table{right: make([]bool, len(heads))}
	for i, head := range heads {
		heads[i], t.right[i] = strings.CutPrefix(head, Right)
	}
	t.rows = append(t.rows, heads)
	return t
}

// Add appends a row, with a cell for each column.
func (t *Table) Add(cells ...string) {
	for i, c := range cells {
		cells[i] = Printable(c)
	}
	t.rows = append(t.rows, cells)
}

// AddNote appends a row that has text only in its last column.
func (t *Table) AddNote(text string) {
	t.Add(append(make([]string, len(t.right)-1), text)...)
}

// Empty reports whether the table has no rows.
func (t *Table) Empty() bool { return len(t.rows) == 1 }

// Print writes the table, with the widths that a terminal gives its characters. On a terminal, it wraps the notes.
func (t *Table) Print(w io.Writer) {
	columns, isTerminal := Width(w)
	widths := make([]int, len(t.right))
	for _, row := range t.rows {
		for i, cell := range row {
			widths[i] = max(widths[i], runewidth.StringWidth(cell))
		}
	}
	for _, row := range t.rows {
		var line strings.Builder
		for i, cell := range row {
			gap := strings.Repeat(" ", widths[i]-runewidth.StringWidth(cell))
			if t.right[i] {
				cell = gap + cell
				gap = ""
			}
			line.WriteString(cell + gap + "  ")
		}
		text := strings.TrimRight(line.String(), " ")
		if isNote := strings.Join(row[:len(row)-1], "") == ""; isNote && isTerminal {
			text = wrapNote(text, columns)
		}
		fmt.Fprintln(w, text)
	}
}

// Markdown writes the table in Markdown syntax.
func (t *Table) Markdown(w io.Writer) {
	line := func(cells []string) { fmt.Fprintln(w, "| "+strings.Join(cells, " | ")+" |") }
	line(t.rows[0])
	var rules []string
	for _, right := range t.right {
		rules = append(rules, map[bool]string{false: "---", true: "--:"}[right])
	}
	line(rules)
	for _, row := range t.rows[1:] {
		line(row)
	}
}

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
	indent := runewidth.StringWidth(prefix)
	var b strings.Builder
	b.WriteString(prefix)
	column := indent
	for _, word := range unbreakable().FindAllString(text, -1) {
		if column > indent && column+runewidth.StringWidth(word) >= width {
			b.WriteString("\n" + strings.Repeat(" ", indent))
			word = strings.TrimLeft(word, " ")
			column = indent
		}
		b.WriteString(word)
		column += runewidth.StringWidth(word)
	}
	return b.String()
}

// wrapNote wraps a line of a table that has text only in its last column. The text moves left if that column is too narrow.
func wrapNote(line string, width int) string {
	text := strings.TrimLeft(line, " ")
	indent := len(line) - len(text)
	if width-indent < min(minRoom, runewidth.StringWidth(text)+1) {
		indent = 4
	}
	return wrap(strings.Repeat(" ", indent), text, width)
}
