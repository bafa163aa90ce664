package main

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

const maxColumns = 120

// checkProse reports the lines of a Markdown file that are too long. Table rows and code blocks cannot be wrapped.
// Text between <!-- NAME --> and <!-- /NAME --> is generated.
func checkProse(path string, src []byte) (findings []string) {
	page := string(src)
	end := "" // the line that closes the current block
	for i, line := range strings.Split(page, "\n") {
		text := strings.TrimSpace(line)
		name, isComment := strings.CutPrefix(text, "<!-- ")
		switch columns := utf8.RuneCountInString(line); {
		case end != "":
			if text == end {
				end = ""
			}
		case strings.HasPrefix(text, "```"):
			end = "```"
		case isComment && strings.Contains(page, "<!-- /"+name):
			end = "<!-- /" + name
		case columns > maxColumns && !strings.HasPrefix(text, "|"):
			findings = append(findings, fmt.Sprintf("%s:%d: the line has %d columns; wrap prose at %d", path, i+1, columns, maxColumns))
		}
	}
	return findings
}
