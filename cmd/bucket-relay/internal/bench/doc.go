// Package bench implements 'bucket-relay bench', which compares a relay with a local copy on the
// same disk.
//
// [Run] takes a [Config] and returns a [Report] with one [Row] per [Workload]. Each run measures:
//
//   - the limit: the fastest durable copy in one process. It writes each file under a temporary
//     name, syncs it, renames it, syncs the directory and removes the source. See limit.go.
//   - the relay: an uploader and a collector in a static network. They are two processes of the
//     real binary with default settings, connected over HTTP on loopback. See relay.go.
//   - the floor, for [Small] and [Medium] only: the limit plus the claims and digests that a
//     relay's guarantees require. See limit.go.
//
// Runs alternate between measuring the limit first and the relay first, because earlier disk
// activity slows down the next measurement. Each ratio compares two measurements from the same run.
//
// # Fairness
//
// Source files are created and synced before the clock starts, so they are in the page cache for
// both measurements. Their content comes from a seeded generator. After the clock has stopped, every
// copy is verified byte for byte against the generator.
//
// The limit's clock starts when the files are in its source directory. The relay's clock starts
// when both nodes are ready, before the first file is renamed from a staging directory into the
// outbox. It stops when the staging directory, the outbox and the queue are empty. The relay's time
// thus includes the producer's renames, so the ratio makes the relay look slightly slower than it
// is. For [Latency], both clocks stop when a consumer has seen the file.
//
// [Queue] and [Backlog] measure how fast a backlog drains. The outbox is filled before the uploader
// starts, and the clock starts with the uploader's process. Their rates are compared with the rate
// of [Small] in the same run. So are the rates of [Ordered] and [OrderedBacklog], whose outbox is ordered.
//
// [Processed], [ProcessedEach] and [Retained] measure the cost of `acknowledge: processed`. A relay without
// that setting takes the place of the limit, and has the same consumer. The clock stops when the consumer has
// the last file. The time until the uploader has released that file is reported separately. See send.go.
//
// # Platforms and cleanup
//
// The benchmark runs on Linux and macOS, in a directory that Run creates and removes. Run stops its
// processes and unmounts its image before it returns, even after a failure or cancellation.
package bench
