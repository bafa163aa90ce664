//go:build race

package outbox

// strideFactor is how many times fewer steps of the disk the tests fail: the race detector takes its time.
const strideFactor = 6
