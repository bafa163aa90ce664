package command

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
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

// HasStrayResult reports whether a word is a path with {result} or {result-dir}, although that is no placeholder.
func (l Line) HasStrayResult() bool {
	return !l.HasResults && slices.ContainsFunc(l.Words, func(word string) bool {
		placeholder := resultPlaceholderIn(word)
		if placeholder == "" {
			return false
		}
		before, after, _ := strings.Cut(word, placeholder)
		isPlainPath := strings.Trim(before+after, safeArgChars) == ""
		isPathWithSpaces := before == "" && !strings.Contains(after, "|") // "{result} | tostring" is a filter of jq
		return isPlainPath || isPathWithSpaces
	})
}

// Warnings returns the likely mistakes in a valid line.
func (l Line) Warnings() []error {
	if err := l.CheckLineEndings(); err != nil && isShell(l.Words[0]) { // a shell runs such a script, with wrong arguments
		return []error{err}
	}
	return nil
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

// FindProgram verifies that the program exists and is executable.
func (l Line) FindProgram() error {
	_, err := exec.LookPath(l.Words[0])
	if errors.Is(err, exec.ErrDot) {
		return fmt.Errorf("%w; to run it, write .%c%s", err, filepath.Separator, l.Words[0])
	}
	return err
}

// WithAbsoluteProgram returns the words with a program that does not depend on the current directory.
func (l Line) WithAbsoluteProgram() ([]string, error) {
	if filepath.Base(l.Words[0]) == l.Words[0] { // FindProgram accepts only an absolute directory of $PATH
		return l.Words, nil
	}
	program, err := filepath.Abs(l.Words[0])
	return append([]string{program}, l.Words[1:]...), err
}

// programHeadBytes is how much of a program Linux reads to find its interpreter.
const programHeadBytes = 256

// CheckProgram verifies that a script is readable and has an interpreter. Running it could have effects.
func (l Line) CheckProgram() error {
	path, err := exec.LookPath(l.Words[0])
	if err != nil {
		return err
	}
	head, err := readHead(path)
	if err != nil {
		return err
	}
	isBinary := strings.Contains(head, "\x00")
	line, _, _ := strings.Cut(head, "\n")
	line, isScript := strings.CutPrefix(line, "#!")
	words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' }) // a carriage return is part of the name
	switch {
	case isBinary && !isScript:
		return nil
	case !isScript || len(words) == 0:
		return fmt.Errorf("the script %s names no interpreter: begin it with a line such as #!/bin/sh", path)
	}
	interpreter := words[0]
	if filepath.Base(interpreter) == "env" && len(words) == 2 {
		interpreter = words[1]
	}
	if _, err := exec.LookPath(interpreter); err != nil {
		return cmp.Or(l.CheckLineEndings(), fmt.Errorf("the interpreter of %s cannot run: %w", path, err))
	}
	return nil
}

// ErrLineEndings is returned for a script whose lines end with CRLF. The system takes the carriage return for a part of
// the interpreter's name, and a shell takes it for a command. Both then report a missing program.
var ErrLineEndings = errors.New("has Windows line endings (CRLF)")

// CheckLineEndings returns ErrLineEndings with a remedy if that explains why a program was not found. The script is the
// program, or the first argument of a shell.
func (l Line) CheckLineEndings() error {
	script, err := exec.LookPath(l.Words[0])
	if err != nil || runtime.GOOS == "windows" {
		return nil
	}
	if isShell(script) && len(l.Words) > 1 {
		script = l.Words[1]
	}
	if st, err := os.Stat(script); err != nil || !st.Mode().IsRegular() {
		return nil
	}
	head, _ := readHead(script) // an unreadable script explains nothing
	line, _, _ := strings.Cut(head, "\n")
	if !strings.HasSuffix(line, "\r") || strings.Contains(head, "\x00") {
		return nil
	}
	return &spool.RemedyError{
		Err:    fmt.Errorf("the script %s %w", script, ErrLineEndings),
		Remedy: message.Format(`convert it with: sed -i 's/\r$//' %s`, message.ShellWord(script)),
	}
}

func isShell(path string) bool {
	switch filepath.Base(path) {
	case "sh", "bash", "dash", "ksh", "zsh":
		return true
	}
	return false
}

func readHead(path string) (string, error) {
	f, err := safepath.Open(path)
	if err != nil {
		return "", err
	}
	head, err := io.ReadAll(io.LimitReader(f, programHeadBytes))
	return string(head), errors.Join(err, f.Close())
}
