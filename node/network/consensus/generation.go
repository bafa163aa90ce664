package consensus

import (
	"math/rand/v2"
	"time"
)

const (
	// minGeneration applies if the clock has not been set. No log reaches that index by counting.
	minGeneration = 1 << 36
	// generationGap is how far the log of a lost member may have grown, if the clock is behind.
	generationGap = 1 << 20
	// generationSpread separates the generations that two machines start with the same clock.
	generationSpread = 1 << 16
)

// NewGeneration returns the number of a new generation, which is also the index at which its log starts. known is the
// highest index or generation that the caller knows.
//
// Sites of every version accept only a table with a higher index than their own, and their highest index is unknown.
// The number is therefore the time in microseconds: a log grows more slowly than that, so a later generation starts above
// every index of an earlier generation. It stays below 2^53, the limit of JavaScript, until the year 2255.
func NewGeneration(known uint64) uint64 {
	now := uint64(max(time.Now().UnixMicro(), minGeneration))
	return max(now, known+generationGap) + rand.N[uint64](generationSpread)
}
