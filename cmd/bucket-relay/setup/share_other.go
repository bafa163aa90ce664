//go:build !linux

package setup

import (
	"errors"
	"io/fs"
)

// ownerOf reports root as the owner of every file, because only Linux can share a directory.
func ownerOf(fs.FileInfo) *Owner { return &Owner{Name: "root"} }

func (in *installer) share(sharing) error { return errors.ErrUnsupported }
