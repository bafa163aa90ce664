package instance

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

var (
	// argsAssignment matches ARGS in an environment file. See EnvironmentFile in systemd.exec(5).
	argsAssignment = regexp.MustCompile(`(?ms)^[ \t]*ARGS=(?:"(?:\\.|[^"\\])*"|'[^']*')*(?:\\.|[^\n\\])*\n?`)
	plainArgument  = regexp.MustCompile(`^[\w@%+=:,./{}~-]+$`)
)

// withoutArgs returns the operator's part of an options file.
func withoutArgs(options string) string { return argsAssignment.ReplaceAllString(options, "") }

// withArgs returns an options file with other arguments. systemd removes one level of quotes when it reads the file,
// and another when it splits $ARGS.
func withArgs(options string, args []string) string {
	words := slices.Clone(args)
	for i, word := range words {
		if !plainArgument.MatchString(word) {
			words[i] = "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(word) + "'"
		}
	}
	return assignments(map[string]string{"ARGS": strings.Join(words, " ")}) + withoutArgs(options)
}

// assignments returns the text of an environment file.
func assignments(variables map[string]string) string {
	var text strings.Builder
	escaper := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "`", "\\`", `$`, `\$`)
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		text.WriteString(name + `="` + escaper.Replace(variables[name]) + "\"\n")
	}
	return text.String()
}

// fitsVariable reports whether every version of systemd accepts a text in the value of a variable.
func fitsVariable(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' })
}
