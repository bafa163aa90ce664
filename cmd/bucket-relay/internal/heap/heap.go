package heap

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// By default, Go lets the heap grow to twice its live size between two collections, so half of a busy node's heap would
// be garbage.
const (
	heapHeadroom = 96 << 20 // bytes of garbage that a larger heap may gather
	minGCPercent = 35       // bounds the CPU time of the garbage collector
	maxGCPercent = 60       // applies to a small heap
)

// LimitGrowth adjusts the garbage collector to the live heap after every collection, until the process
// ends. It does nothing if the operator has set GOGC or GOMEMLIMIT.
var LimitGrowth = sync.OnceFunc(func() {
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		adjustGC(100)
	}
})

// adjustGC sets the GC percentage unless it equals current, and runs again after the next collection. It needs
// no timer, so it does not wake an idle node.
func adjustGC(current int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	percent := gcPercent(live[0].Value.Uint64())
	if percent != current {
		debug.SetGCPercent(percent)
	}
	runtime.AddCleanup(new(*byte), adjustGC, percent) // an object with a pointer is never batched with others
}

// gcPercent returns by how many percent a heap with the given live bytes may grow.
func gcPercent(live uint64) int {
	return int(min(maxGCPercent, max(minGCPercent, 100*heapHeadroom/max(live, 1))))
}
