package command

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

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

// RelativeArguments returns a warning for each argument that names a file in the current directory, also as the value in
// --option=value. A command in a scratch directory would miss that file.
func (l Line) RelativeArguments() (found []error) {
	for _, word := range l.Words[1:] {
		if _, value, hasValue := strings.Cut(word, "="); hasValue && strings.HasPrefix(word, "-") {
			word = value
		}
		if filepath.IsAbs(word) || filepath.Clean(word) == "." {
			continue
		}
		path, absErr := filepath.Abs(word)
		if _, err := os.Lstat(word); err == nil && absErr == nil {
			found = append(found, fmt.Errorf("with --scratch, the command runs in an empty directory and will not find %q; "+
				"if that argument is a path, write %s", word, message.ShellWord(path)))
		}
	}
	return found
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
