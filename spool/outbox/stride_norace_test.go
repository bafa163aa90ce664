//go:build !race

package outbox

const strideFactor = 1
