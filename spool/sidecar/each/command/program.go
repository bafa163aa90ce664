package command

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// FindProgram verifies that the program exists and is executable.
func (l Line) FindProgram() error {
	_, err := exec.LookPath(l.Words[0])
	if errors.Is(err, exec.ErrDot) {
		return fmt.Errorf("%w; to run it, write .%c%s", err, filepath.Separator, l.Words[0])
	}
	return err
}

// programHeadBytes is how much of a program Linux reads to find its interpreter.
const programHeadBytes = 256

// CheckProgram verifies that a script is readable and has an interpreter. Running it could have effects.
func (l Line) CheckProgram() error {
	path, err := exec.LookPath(l.Words[0])
	if err != nil {
		return err
	}
	f, err := safepath.Open(path)
	if err != nil {
		return err
	}
	head, err := io.ReadAll(io.LimitReader(f, programHeadBytes))
	isBinary := strings.Contains(string(head), "\x00")
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	line, _, _ := strings.Cut(string(head), "\n")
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
		return fmt.Errorf("the interpreter of %s cannot run: %w", path, err)
	}
	return nil
}
