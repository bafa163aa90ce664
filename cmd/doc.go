// Package cmd has no code. Its directories hold three programs: bucket-relay is the product, bucket-demo runs the
// demo, and bucket-compare measures the relay against other tools. bucket-compare is a separate module.
//
// # Stability
//
// The command line of bucket-relay is stable. The Go packages below this directory may change in any release.
package cmd
