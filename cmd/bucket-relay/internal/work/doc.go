// Package work runs a site and an `each` in one process, as a worker that may vanish.
//
// [Run] composes parts that exist on their own. It builds a site's configuration, opens a node in a private directory,
// and runs package each on the node's inbox. The senders retain every job until its results have arrived, so the
// directory needs no lasting disk. Package spool/connector/cache carries their word from the node to the runner.
//
// # The directory
//
// The worker locks a file in its directory against other workers, and the directory itself against systemd-tmpfiles.
// Twice a second, it removes the empty directories of jobs and results, and stops with an error if its directory is gone.
// Its logs are small, so a trace finds only about the last thousand jobs there.
//
// # Syncs
//
// A worker omits the syncs for its jobs and results, which would cost more than a short job. After a power cut, the next
// worker keeps the identity and discards the rest, and the senders deliver the jobs again. The worker syncs its directory
// once, and from then on each step, when it may have the only copy of a file, or keeps its directory at a stop.
//
// # Stopping
//
// The order of the steps decides how many jobs run twice:
//
//  1. The worker drains its inbox in the table, and takes no more files. The senders recall the unread ones.
//  2. The running commands finish, or are terminated after the grace period.
//  3. The results leave the outbox, and the senders confirm the outcomes. They would repeat a job otherwise.
//  4. The worker leaves the table, which moves its remaining jobs at once, and removes its directory.
//
// A worker that may hold the only copy of a file skips the last step. The next worker that starts with the same
// invitation and parent directory takes the directory over, as it does after a kill.
//
// # Tests
//
// TestSenderOwnsEveryJob runs a member and pools of these workers in simulated time, with seeded jobs and faults. Only
// the command is replaced. simulation_properties_linux_test.go has the checks, and the exceptions that they allow.
package work
