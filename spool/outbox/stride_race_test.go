//go:build race

package outbox

// strideFactor reduces the number of injected faults, because the race detector slows the tests down.
const strideFactor = 6
