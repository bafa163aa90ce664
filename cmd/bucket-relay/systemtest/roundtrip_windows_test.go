package systemtest

import "os"

// groupOf returns -1: files have no group here.
func groupOf(os.FileInfo) int { return -1 }
