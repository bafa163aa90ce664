//go:build !linux

package setup

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// lockDir does nothing. Only the comparison of the file's content detects a concurrent change.
func lockDir(string) (unlock func(), err error) { return func() {}, nil }

func checkReplaceable(string) error { return nil }

// replaceContent atomically replaces a file, and keeps its mode.
func replaceContent(path, text string) error {
	info, err := safepath.Stat(path)
	if err != nil {
		return err
	}
	return safepath.ReplaceFile(path, []byte(text), info.Mode().Perm(), -1, -1)
}

func (*installer) handOver(handover) error { return errors.ErrUnsupported }
