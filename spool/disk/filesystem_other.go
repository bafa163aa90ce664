//go:build !linux && !darwin && !windows

package disk

import "os"

func fileSystemOf(path string) (FileSystem, error) {
	if _, err := os.Stat(path); err != nil {
		return FileSystem{}, err
	}
	return localFileSystem, nil
}
