package main

import (
	"context"
	"time"
)

// carrier carries all files of a turn, and returns how long it took without the start
// and the end of its servers.
type carrier func(context.Context, turn) (time.Duration, error)

// tool is a row of the table.
type tool struct {
	name     string
	powerCut string // what may be lost or come twice after one
	behind   string // where files are that it can't carry yet, and what happens when they are too many
	carry    carrier
	largest  int64                // file in bytes; 0 is any
	seconds  map[string][]float64 // by workload, of each run
}

func (t *tool) took(l load, seconds float64) {
	if t.seconds == nil {
		t.seconds = make(map[string][]float64)
	}
	t.seconds[l.workload] = append(t.seconds[l.workload], seconds)
}

// ours are measured by bucket-relay bench: the relay, the same with a key, and what it calls the limit.
func ours() []*tool {
	return []*tool{
		{
			name:     "**bucket-relay**",
			powerCut: "[nothing is lost, nothing comes twice](guarantees.md)",
			behind:   "on disk, in a queue for each receiver; a full inbox refuses, and the files stay",
		}, {
			name: "the same with a [network key](security.md)", powerCut: "the same", behind: "the same",
		}, {
			name:     "best durable copy, in one process",
			powerCut: "nothing is lost",
			behind:   "it has no queue, and copies on one machine",
		},
	}
}

// others carry with their own defaults, but for what their names say. What is said of
// NSQ is in nsqd/topic.go, channel.go and options.go; of NATS, in server/filestore.go
// (defaultSyncInterval). rsync's system calls show what it syncs.
func others() []*tool {
	const largestNSQ = 1<<20 - 1<<10 // nsqd's --max-msg-size, with room for the name
	return []*tool{
		{
			name:     "NSQ",
			powerCut: "confirmed messages are lost, which are in memory, and files just written",
			behind:   "10,000 in memory, the others on disk until it is full; then publishing fails",
			carry:    carryNSQ(false), largest: largestNSQ,
		}, {
			name:     "NSQ, consumer syncs",
			powerCut: "confirmed messages are lost",
			behind:   "the same",
			carry:    carryNSQ(true), largest: largestNSQ,
		}, {
			name:     "NATS JetStream",
			powerCut: "messages of the last 2 minutes may be lost, though confirmed, and files just written",
			behind:   "on disk, in the stream, up to its limit; then publishing fails or the oldest are dropped, as configured",
			carry:    carryNATS(false),
		}, {
			name:     "NATS, `sync_interval: always`, consumer syncs",
			powerCut: "nothing is lost; a file may come twice",
			behind:   "the same",
			carry:    carryNATS(true),
		}, {
			name:     "`rsync --remove-source-files`",
			powerCut: "files are lost: nothing is synced before sources are removed",
			behind:   "in the source, until somebody calls it again",
			carry:    carryRsync(),
		}, {
			name:     "the same with `--fsync`",
			powerCut: "a file may be lost: its bytes are synced, its new name is not",
			behind:   "the same",
			carry:    carryRsync("--fsync"),
		},
	}
}

func carryRsync(more ...string) carrier {
	return func(ctx context.Context, t turn) (time.Duration, error) {
		begin := time.Now()
		err := run(ctx, "rsync", append(more, "--archive", "--remove-source-files", t.source+"/", t.target+"/")...)
		return time.Since(begin), err
	}
}
