//go:build linux

package local

import (
	"context"
	"time"
)

// transferFunc moves all files of a trial.
type transferFunc func(context.Context, trial) (result, error)

// result is the measurement of one trial.
type result struct {
	took  time.Duration // without starting and stopping servers
	syncs int           // batches that a broker's consumer synced; 0 for other tools
}

// tool is a row of the table.
type tool struct {
	name     string
	powerCut string // what a power cut can lose or duplicate
	backlog  string // where undelivered files wait, and what happens when there are too many
	transfer transferFunc
	largest  int64                // file size in bytes; 0 means no limit
	seconds  map[string][]float64 // of each run, by workload
	syncs    map[string]int       // of all runs together, by workload
}

// record adds one run. A failed run takes infinitely long.
func (t *tool) record(l load, seconds float64, syncs int) {
	if t.seconds == nil {
		t.seconds = make(map[string][]float64)
		t.syncs = make(map[string]int)
	}
	t.seconds[l.workload] = append(t.seconds[l.workload], seconds)
	t.syncs[l.workload] += syncs
}

// quickStartTool returns the row of the relay as its users set it up.
func quickStartTool() *tool {
	return &tool{
		name:     "**bucket-relay**",
		powerCut: "no loss; [duplicates only in an interval of milliseconds](guarantees.md)",
		backlog:  "on disk, in one queue per inbox; files stay there while an inbox is full",
		transfer: quickStartTransfer,
	}
}

// relayTools returns the rows that bucket-relay bench measures: the unencrypted relay, and the best durable copy.
func relayTools() []*tool {
	return []*tool{
		{
			name:     "the same without encryption or a tunnel",
			powerCut: "the same",
			backlog:  "the same",
		}, {
			name:     "best durable copy, in one process",
			powerCut: "no loss",
			backlog:  "no queue; it copies on one machine",
		},
	}
}

// otherTools returns the rows of the other tools. The sources for their guarantees are
// nsqd/topic.go, channel.go and options.go for NSQ, server/filestore.go (defaultSyncInterval)
// for NATS, and the system calls that rsync makes.
func otherTools() []*tool {
	const largestNSQ = 1<<20 - 1<<10 // nsqd's --max-msg-size, minus space for the name
	return []*tool{
		{
			name:     "NSQ, unencrypted",
			powerCut: "loses confirmed messages that are in memory, and recently written files",
			backlog:  "10,000 in memory, the rest on disk until it is full; then publishing fails",
			transfer: nsqTransfer(false),
			largest:  largestNSQ,
		}, {
			name:     "NSQ, consumer syncs",
			powerCut: "loses confirmed messages that are in memory",
			backlog:  "the same",
			transfer: nsqTransfer(true),
			largest:  largestNSQ,
		}, {
			name:     "NATS JetStream with TLS",
			powerCut: "can lose confirmed messages of the last 2 minutes, and recently written files",
			backlog:  "on disk, in the stream, up to its limit; then publishing fails or the oldest are dropped, as configured",
			transfer: natsTransfer(false, false),
		}, {
			name:     "NATS, consumer syncs",
			powerCut: "can lose confirmed messages of the last 2 minutes",
			backlog:  "the same",
			transfer: natsTransfer(false, true),
		}, {
			name:     "NATS, `sync_interval: always`, consumer syncs",
			powerCut: "no loss; duplicates are possible",
			backlog:  "the same",
			transfer: natsTransfer(true, true),
		}, {
			name:     "`rsync --remove-source-files` over ssh",
			powerCut: "loses files: it removes sources without a sync",
			backlog:  "in the source directory, until the next run",
			transfer: rsyncTransfer(),
		}, {
			name:     "the same with `--fsync`",
			powerCut: "can lose a file: it syncs the data but not the new name",
			backlog:  "the same",
			transfer: rsyncTransfer("--fsync"),
		}, {
			name:     "rsync, then one `sync`, then remove the sources",
			powerCut: "no loss, if no file is added meanwhile",
			backlog:  "the same",
			transfer: tunedRsyncTransfer(),
		},
	}
}
