package bench

import "errors"

// Errors returned by Run.
var (
	// ErrSpace is returned before any measurement if the disk has too little free space. The message says
	// how much is needed.
	ErrSpace = errors.New("not enough free space")
	// ErrContent is returned when a copy differs from its source, is missing, or is a duplicate. It
	// indicates a bug.
	ErrContent = errors.New("content differs")
	// ErrStalled is returned when a workload or a node's start times out, or a node exits unexpectedly.
	// The nodes' warnings are on standard error.
	ErrStalled = errors.New("the relay stalled")
)

// Config describes a benchmark.
type Config struct {
	// Dir is a directory on the disk to measure. Run creates a subdirectory bucket-relay-bench.* in it.
	// The default is the system's temporary directory.
	Dir string
	// Binary is the program whose command `start --config FILE` runs a node. ProcessedEach also runs its
	// command `each`.
	Binary string
	// Version is the version of Binary. It is only used in the report.
	Version string
	// Workloads are measured in this order in each run. See Pick.
	Workloads []Workload
	// Runs is the number of times that each workload is measured. Use at least three for a meaningful
	// median.
	Runs int
	// Key gives both nodes a network key, so that they use TLS.
	Key bool
	// Seed is the seed for the files' random content.
	Seed uint64
	// ImageBytes, if not 0, is the size of a file system image that is created in Dir and measured instead
	// of Dir's own file system. Image is its type, "ext4" or "xfs". An image requires Linux and root.
	ImageBytes int64
	Image      string
	// ProfileDir, if not empty, is a directory that gets a CPU profile of each node
	// of each run: <workload>-<run>-uploader.pprof, -collector.pprof. The names for Row.Default start with "default-".
	ProfileDir string
	// Progress is called with one line of text for each step and warning. It must not be nil.
	Progress func(string)
}
