package datadir

import (
	"errors"

	"golang.org/x/sys/windows"
)

// GiveToOwner does nothing, because files inherit their permissions from the directory.
func GiveToOwner(string) error { return nil }

// IsFull reports whether err comes from a full disk or an exhausted quota.
func IsFull(err error) bool {
	isDiskFull := errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
	return isDiskFull || errors.Is(err, windows.ERROR_DISK_QUOTA_EXCEEDED)
}
