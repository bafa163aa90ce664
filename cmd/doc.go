// Package cmd has no code. Its directories hold the programs bucket-relay and bucket-demo.
//
// # Stability
//
// The command line of bucket-relay is stable. The Go packages below this directory may change in any release.
package cmd
