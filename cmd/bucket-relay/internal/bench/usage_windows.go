package bench

import "time"

// processorTime is never called: Run refuses to measure on Windows.
func processorTime() time.Duration { return 0 }
