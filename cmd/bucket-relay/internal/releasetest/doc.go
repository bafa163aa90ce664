// Package releasetest gives tests the releases, which releases.txt lists. The script .ci/released reads the same file,
// and builds the program of the previous release.
package releasetest
