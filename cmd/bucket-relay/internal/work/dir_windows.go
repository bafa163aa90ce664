package work

import "os"

// protectFromCleaner does nothing, because Windows has no such lock.
func protectFromCleaner(*os.File) error { return nil }
