// Package local measures bucket-relay against NSQ, NATS and rsync. The tools take turns moving the same files between
// two directories on one file system.
//
// A trial starts when the source files are synced and the tool's servers are ready. It ends when every file has its
// final name in the target directory and the source directory is empty. Every copy is then compared byte for byte.
//
// A message broker needs a publisher and a consumer. Both run in this process and are the same code for NSQ and NATS;
// see broker.go.
package local
