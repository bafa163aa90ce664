package bench

import "errors"

// Errors of Run.
var (
	// ErrSpace is returned before anything is measured, when the disk has too little
	// room. The message says how much is needed.
	ErrSpace = errors.New("not enough free space")
	// ErrContent is returned when a copy differs from what was sent, is missing or
	// is one too many. It must never happen.
	ErrContent = errors.New("content differs")
	// ErrStalled is returned when the files take far too long, or a node ended before
	// its time. The message has the last lines of the nodes' logs.
	ErrStalled = errors.New("the relay stalled")
)

// Config says what to measure, where and with what.
type Config struct {
	// Dir lies on the disk to measure; a directory bucket-relay-bench.* is made in
	// it. Empty is the system's directory for temporary files.
	Dir string
	// Binary is the program whose command `start --config FILE` runs a node.
	Binary string
	// Version of Binary, for the report alone.
	Version string
	// Workloads are measured in this order in each run. See Pick.
	Workloads []Workload
	// Runs is how often everything is measured. A median of fewer than three means little.
	Runs int
	// Key gives both nodes a network key, so that files travel over TLS.
	Key bool
	// Seed of the files' content.
	Seed uint64
	// ImageBytes, if not 0, is the size of a file system which is made in a
	// file in Dir and measured in place of Dir's own. Image is its kind, "ext4" or "xfs".
	// Linux, root.
	ImageBytes int64
	Image      string
	// ProfileDir, if not empty, is a directory that gets a CPU profile of each node
	// of each run: <workload>-<run>-uploader.pprof, -collector.pprof.
	ProfileDir string
	// Progress is told what is being done, in a line.
	Progress func(string)
}
