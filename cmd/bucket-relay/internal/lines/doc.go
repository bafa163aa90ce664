// Package lines splits a stream into lines and writes them to time-sliced files, for the command bucket.
package lines
