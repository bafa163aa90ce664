// Package bench measures how close a relay comes to what the disk itself can do.
//
// [Run] takes a [Config] and gives a [Report], which has a [Row] for each [Workload].
// In each run it measures two things on the same disk, one after the other:
//
//   - the limit: the best durable copy in one process. Files are read, created under
//     another name, written, synced, renamed, their directory synced, and their sources
//     removed; see limit.go;
//   - the relay: an uploader and a collector, two processes of the real binary with an
//     ordinary configuration, over loopback HTTP in a static network; see relay.go.
//
// Runs take turns in which of the two goes first, since what was done just before
// weighs on what follows. A ratio is that of one run. After both comes the floor of
// [Small] and [Medium], which shows what a relay's guarantees cost by themselves; see floor.go.
//
// # What is fair
//
// Sources are made and synced before the clock starts, so the page cache holds them
// for both sides. Their content comes from a generator with a seed, so every copy is
// compared byte for byte without its source, after the clock.
//
// The limit's clock starts with the files in its source directory. The relay's starts
// with both nodes ready and the files in a directory beside the outbox, before the first
// of them is renamed into it, and stops when nothing is left of them there, in the outbox
// and in its queue. So the relay is charged for the producer, and its ratio is rather too
// low than too high. A file of [Latency] counts on both sides when a consumer has seen it.
//
// [Queue] and [Backlog] are about what has piled up: the outbox is full before the
// uploader starts, and the clock starts with its process. Their rates are compared with
// that of [Small] in the same run.
//
// # Where it runs
//
// On Linux and macOS, in a directory that Run makes and removes. Processes that it starts
// are ended, also after a failure or when the context ends; an image that it mounts is
// unmounted.
package bench
