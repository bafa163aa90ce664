//go:build !linux

package disk

import (
	"errors"
	"io/fs"
)

// InheritanceOf returns the zero value on these systems.
func InheritanceOf(Dir) (Inheritance, error) { return Inheritance{}, nil }

// Exchange returns errors.ErrUnsupported on these systems.
func Exchange(Dir, string, string) error { return errors.ErrUnsupported }

func mkdirUnmasked(Dir, string, fs.FileMode) bool { return false }
