// Package releasetest gives tests the supported releases, which releases.txt lists. The script .ci/released reads the
// same file, and builds the program of each release.
package releasetest
