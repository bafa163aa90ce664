package each

import (
	"crypto/sha256"
	"fmt"
	"os"
)

// WatchFiles returns a function that reports whether one of the files has been changed, touched,
// created or removed since the call. It ignores empty paths. A Destination calls WatchFiles before it
// reads its credentials, so that a change during the login is not missed.
func WatchFiles(paths ...string) (changed func() bool) {
	before := digestFiles(paths)
	return func() bool { return digestFiles(paths) != before }
}

// digestFiles hashes the modification times and the contents of files. It does not read a pipe or a
// device, because that could block or consume a secret.
func digestFiles(paths []string) [sha256.Size]byte {
	var state []byte
	for _, path := range paths {
		if st, err := os.Stat(path); err == nil && st.Mode().IsRegular() {
			content, err := os.ReadFile(path)
			state = fmt.Appendf(state, "%q %d %t %x\n", path, st.ModTime().UnixNano(), err == nil, sha256.Sum256(content))
		}
	}
	return sha256.Sum256(state)
}
