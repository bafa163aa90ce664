//go:build !linux

package remotetest

// isOpenUpload counts every directory of versitygw as an upload that has not ended.
func isOpenUpload(string) bool { return true }
