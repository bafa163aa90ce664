// Package each runs a command for each file that arrives in an inbox and keeps a journal of the
// attempts. [Run] processes files until it is stopped. [DeadLetters] lists, retries and removes dead
// letters, whether or not Run is active. [Watch] and [Find] read the journal for a node.
//
// A file leaves the inbox by a rename that is durable before its command starts, so a crash never
// forgets an attempt. The command's output can be published in an outbox exactly once,
// however often the command ran. The package itself does not use a node or the network, and does not
// interpret file contents.
//
// # Terms
//
// The runner is the process that calls Run, and the journal is its directory .relay/each. An input is a file that the
// runner has taken from the inbox. Each attempt gives the command its input in a work directory, and leftovers are
// files that the command has created there. A scratch directory is the current directory of one attempt, with
// [Config.Scratch]. A backoff directory holds inputs that are retried at the same time. An early
// attempt is the extra retry that each waiting input gets when the runner starts.
//
// An output is what a command writes for [Config.Out]. It is either a stream, the command's standard output, or a
// directory of results. It is written in the staging directory, a hidden directory of the outbox, and published by
// renames into the outbox itself. An input is dropped if its command has succeeded without output.
//
// A tag is the extended attribute in which an inbox records a file's sender and ids. A file is tracked if its tag has a
// tracking id: its sender retains it, and queries its state until it is processed. A note is a small file in the
// journal from which that query is answered. A placeholder is the dead letter of a tracked file whose content is lost,
// or whose output has failed at a later stage. A refill is a second delivery of an input that its command has changed.
//
// A chain is a route on which an output travels on from the outbox. The runner follows the output of a tracked input:
// it keeps the input pending until the output has left the outbox. It sees that from the link count of the output link,
// a second name of the output in the staging directory. The witness is a pair of links in that directory, which proves
// that link counts are valid. An output that cannot be followed is unprotected.
//
// # Files
//
// run.go has the main loop, next.go sorts the unread files and chooses the next input, and attempt.go runs one attempt.
// command.go runs the attempt's command and keeps parallel commands apart. The package command starts and kills the
// processes, and workdir.go and scratch.go manage their directories. options.go follows the inbox's options.
// checksum.go detects a command that changes its input, and shortage.go
// decides whether an attempt has filled a disk. pause.go holds back all files after a failure that affects them all.
// status.go, tally.go and retrystatus.go report to the node.
//
// output.go publishes an output and defines a stream, and results.go defines a directory of results. statement.go describes
// the run to the results' inbox. outputlog.go records results for a trace, and unsent.go reports results that an outbox
// leaves out. share.go and outmount.go keep the outputs off the bare mount point of a share or a disk.
//
// In a directory that is no outbox, versions.go replaces the results of a copied file, and results_number.go numbers the results of
// a moved file.
//
// backoff.go schedules retries, and dead.go stores dead letters. recover.go recovers the inputs and the outputs after a
// crash. With [Config.Ordered], ordered.go finds the files, sequence.go decides which may run, and blocked.go reports the
// ones that wait.
//
// A [remote.Destination] takes the place of the command. deliver.go calls it, and sentlog.go stores its progress.
// failedfiles.go decides whether a rejection is due to the file or the server. The packages remote/s3 and remote/sftp
// implement it.
//
// [States] returns the state of a tracked file to a node, and states.go also says why a file is pending. notes.go stores
// the states, done.go records the successes, and reconcile.go repairs the notes.
// tag.go keeps the tracking id through a command, and tracks a file that has lost
// its tag. link.go links an output, and chain.go waits for it to leave its outbox. waiting.go reports why an output does not
// leave, and foreign.go frees the outputs of another or a lost inbox. lost.go makes a dead letter of a file that only its
// sender still has, and later.go of one whose output has failed. refill.go gets a changed file from its sender, and
// deadindex.go finds the dead letters that a sender names.
//
// status.go writes the runner's blocker and tally, and watch.go reads the journal for a node. attempts.go lets a sender watch
// and stop the running attempts. worker.go has what differs for `bucket-relay work`.
//
// # On disk
//
//	<inbox>/.relay/each/
//	  id                          "bucket-relay each 2 <uuid>\n": the format version and the ID
//	  lock                        locked by the process that runs commands here
//	  out                         the outbox of that process, if it has one
//	  out-mount                   that directory without links, a NUL byte, and the mount point at which it was last found
//	  status                      its [Blocker]: a line each for the reason, the remedy and the cause, padded with newlines;
//	                              the last byte is a tab if no tracked file lacks its note
//	  ordered                     exists if that process is ordered: a line with the version and [Config.BySender], then [Config.Key]
//	  blocked                     its [OrderStatus] as JSON, padded with newlines
//	  retries                     its [RetryStatus] in the same form
//	  activity                    its [connector.Activity] in the same form: the running attempts and their last progress;
//	                              written when the first attempt starts and then every minute, and removed at the end
//	  served                      the [Tally] in the same form; it outlasts the process, until [Retire] removes it
//	  attempts                    its [Attempts] as JSON; written at most every second while tracked files run
//	  stop/<tracking id>          an empty file: the node's order to end the running attempt of that file
//	  chain                       its [ChainStatus] in the same form, if that has been non-zero
//	  unsent                      its [UnsentResults] in the same form
//	  outputs, outputs.old        a [Publication] for each input with results or without output: a checksum and JSON on a line;
//	                              a plan in the same form precedes that of results
//	  done, done.old              a line for each of the last processed files; see below
//	  kills                       in a cache, a line with the tracking id for each run that a kill has interrupted
//	  try/<n>/<hash>/<path>       the n-th attempt has started; <hash>/ is its work directory
//	  try/<n>/<name>              the same for an upload, which needs no work directory
//	  try/<n>/.tag.<hash>         a symbolic link whose target is the path and the tag of a command's tracked input
//	  try/<n>/.sum.<hash>.<…>     an empty file whose name ends in the file id and the checksum of a command's input
//	  later/<due>.<n>.<m>/<name>  waits after n attempts and m backoffs; due is a Unix time
//	  dead/<id>.<name>            a dead letter; for a placeholder, a symbolic link whose target is its tag
//	  dead/<id>-why.<name>        the reason, as JSON
//	  dead/<id>-out.<name>        the command's output, if it was long
//	  sent/log                    the [Progress] of unfinished deliveries: a line of JSON with a version for each change
//	  notes/<tracking id>         the state of a tracked file; see below
//	  notes/<hash>                an input with this path had a tag that could not be read; it is pending
//	  tmp/<hhhh><random>/         a scratch directory; <hhhh> is the start of its input's <hash>
//	  leftovers/<time>/           files that a command left beside its input
//	  leftovers/<time>.txt        names a directory <time>.kept
//
//	<outbox>/.each/<uuid>/        the staging directory; <uuid> is the ID of the journal
//	  <n>.<name>.part             the output of the n-th attempt so far
//	  <n>.<name>.whole            the complete, durable output; the input is done
//	  <n>.<hash>.results/         the directory in which the command writes results
//	  <n>.<hash>.collected/       like .part: the results that step 4 has moved out of that directory
//	  <n>.<name>.files/           like .whole: the results that are not published yet
//	  <time>.kept/                incomplete results that cannot be removed, or that may hold their missing input
//	  <tracking id>.sent          the output link: a hard link to a followed output, until the output has left;
//	                              the runner of another inbox may then replace it with an empty file
//	  <tracking id>.more/<inode>  the links to all results but the one that has the output link
//	  .witness-1, .witness-2      the witness: one symbolic link with two names
//
// <path> is the file's path in the inbox, and <hash> is the first half of the path's SHA-256 in
// hexadecimal. <name> is the [spool.FlatName] of a path of up to 200 bytes. A longer path is never
// embedded in a directory entry:
//
//   - In try/, an upload gets a work directory. So does one whose name looks like a <hash>.
//   - In later/, a file without directories keeps its name. Any other is stored as <hash>/<path>.
//   - In dead/, <name> is <hash>, and the reason holds the path.
//   - In the outbox, <name> is .<hash>, and the file <n>.<name>.path or .files-path holds the path.
//
// Format version 1, which bucket-relay 0.3.0 wrote, stored a running attempt as try/<n>/<name>. Run
// moves such files into work directories and raises the version. DeadLetters, Watch and Find accept both
// format versions and never convert the journal.
//
// # An attempt
//
// The steps in brackets apply only if the command's output is published in an outbox:
//
//	1 rename the file into try/<n>, sync   [4 sync .part, rename it to .whole, sync]
//	2 start the command                     5 remove the input [sync]
//	3 the command exits with 0             [6 rename .whole to <outbox>/<path>, sync]
//	                                        7 remove the work directory, or move it to leftovers/
//
// Results take the same steps. Step 4 also creates their links, and step 6 renames them one by one.
//
// At start, Run removes each .part and completes steps 5 to 7 for each .whole. It then kills the
// surviving processes of the other attempts in try/ and schedules their files again. The
// interrupted attempts count toward [Config.Tries]. An input that differs from its checksum becomes a dead letter.
//
// # Notes
//
// A tracked file that is not in the inbox is pending while try/1 has an entry for it. Otherwise its note
// gives its state, and the log done decides about a file without a note. A note is empty or has one line:
//
//	(empty)              pending; durable before the file leaves try/ without success, and before a dead letter is retried
//	failed <code>        durable before the file becomes a dead letter; <code> is the Code of its [Why]
//	changed              failed, but the next query makes the inbox forget the file, so that its sender delivers it again
//	discarded            durable before a dead letter or a stopped input is removed; expires after 30 days
//	output <directory>   pending until the link count of <directory>/<tracking id>.sent is 1, and that of each
//	                     link in <tracking id>.more; failed meanwhile if the file has a placeholder with [Why.IsLater]
//	lost <directory>     the same, but failed for as long as that link is missing
//	requested            pending; durable before the inbox forgets a lost file, and before a refill leaves the inbox
//
// A NUL byte and the name of the output follow <directory>. At start, Run changes <directory> to the staging
// directory in [Config.Out] if the link is there. The age of an output is the age of its note.
//
// Before step 5, the runner durably removes the input's note. If the output can be followed, step 4
// also creates the link, and the note becomes "output" instead. After the output has left, the runner
// durably removes the note, and then removes the link.
//
// # The log done
//
// While an inbox is served, a file without an entry or a note is processed only if a line of the log covers it. Otherwise
// its sender delivers it again. The line precedes the removal of the file's last entry or note, and is durable by then
// unless the runner has [Config.Cache]. A time is in microseconds since 1970.
//
//	<tracking id>            that file is processed
//	<substitute id>@<time>   a file with that path and without a tracking id is processed; covers those that arrived earlier
//	@<time>                  the log is incomplete before that time; covers all files that arrived earlier
package each
