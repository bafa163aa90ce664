package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"strings"
	"unicode/utf8"
)

// maxCodeColumns is the longest line of Go. Each character counts as one column, and so does a tab.
const maxCodeColumns = 140

// maxCountedString is the longest string literal that counts towards the length of a line. A message stays in one
// piece, so that a search finds it.
const maxCountedString = 40

// checkFields reports each literal below root that spans lines and does not give every keyed element its own line.
// Elements without keys, such as a list of words or the rows of a table, may share lines.
func checkFields(file *token.File, root ast.Node, report func(pos token.Pos, why string)) {
	ast.Inspect(root, func(n ast.Node) bool {
		if lit, ok := n.(*ast.CompositeLit); ok && isPacked(file, lit) {
			report(lit.Lbrace, "the literal spans lines: give each field its own line")
		}
		return true
	})
}

// isPacked reports whether a keyed literal spans lines, and a field shares its line with a brace or another field.
func isPacked(file *token.File, lit *ast.CompositeLit) bool {
	if len(lit.Elts) == 0 || file.Line(lit.Lbrace) == file.Line(lit.Rbrace) {
		return false
	}
	last, isKeyed := lit.Elts[len(lit.Elts)-1].(*ast.KeyValueExpr)
	if !isKeyed {
		return false
	}
	// A single field may start beside the brace and span lines. So may a function literal after one other field.
	_, isFunction := last.Value.(*ast.FuncLit)
	mayHang := len(lit.Elts) == 1 || (len(lit.Elts) == 2 && isFunction)
	if mayHang && file.Line(last.Pos()) == file.Line(lit.Lbrace) {
		return false
	}
	previous := lit.Lbrace
	for _, field := range lit.Elts {
		if file.Line(field.Pos()) == file.Line(previous) {
			return true
		}
		previous = field.End()
	}
	return file.Line(previous) == file.Line(lit.Rbrace)
}

// checkLineLengths reports each line of src that is too long without its long string literals.
func checkLineLengths(file *token.File, root ast.Node, src []byte, report func(pos token.Pos, why string)) {
	uncounted := make(map[int]int) // line number → columns
	ast.Inspect(root, func(n ast.Node) bool {
		if text, ok := n.(*ast.BasicLit); ok && utf8.RuneCountInString(text.Value) > maxCountedString {
			for i, part := range strings.Split(text.Value, "\n") {
				uncounted[file.Line(text.Pos())+i] += utf8.RuneCountInString(part)
			}
		}
		return true
	})
	for i, line := range strings.Split(string(src), "\n") {
		columns := utf8.RuneCountInString(line)
		if columns-uncounted[i+1] > maxCodeColumns {
			report(file.LineStart(i+1), fmt.Sprintf("the line has %d columns; the limit is %d", columns, maxCodeColumns))
		}
	}
}
