// Package intake finds the complete files in an outbox and determines their recipients.
//
// A [Selection] decides which entries are sent, and gives each a [Verdict]. Commands ask it too, so that they predict
// what a node does.
//
// A [Finder] watches one directory or a tree. [Finder.Find] returns the files that are ready,
// according to the configured [Readiness]. For every other file it records a reason, and
// [Finder.Stats] counts the reasons. File system events trigger checks and show how a file
// arrived. A pass over the whole directory finds the files that had no event.
//
// The package changes nothing in the directory. The caller claims a file by renaming it away, and
// calls [Finder.ClaimFailed] if that fails or [Finder.PutBack] if it undoes the claim.
//
// # Terms
//
// A pass is one listing of the whole directory or tree, spread over as many calls of Find as it needs.
//
// The settle time is how long a closed file must stay unchanged before it is ready. A file that the Finder will check
// again at a set time is observed.
//
// A lease (fcntl F_SETLEASE) shows whether a file is closed: the kernel grants a read lease only while no process has
// the file open for writing.
//
// A share is a directory on a network file system.
//
// The line is the order in which an ordered directory hands out its files. Only the first file is checked. While that
// file keeps the others waiting, it holds the line.
//
// The files of a kept directory are copied and stay in place; see [Kept]. Such a file is changing if it is closed and
// changed too often to settle. It is then taken once in each [Interval].
//
// An entry is left out if it is not meant to be sent, such as a hidden file.
//
// A [Checkpoint] follows the entries that the directory had at one moment, so that a command can wait for them.
package intake
