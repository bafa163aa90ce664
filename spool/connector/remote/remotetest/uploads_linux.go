package remotetest

import (
	"bytes"
	"syscall"
)

// isOpenUpload reports whether a directory of versitygw belongs to a multipart upload that has not ended.
// The start of an upload stores metadata in extended attributes. If the server is still storing a part when
// the upload ends, it creates the directory again without them. No client can prevent that.
func isOpenUpload(dir string) bool {
	names := make([]byte, 64<<10)
	n, err := syscall.Listxattr(dir, names)
	return err == nil && bytes.Contains(names[:n], []byte("user."))
}
