// Package intake finds the complete files in an outbox and determines their recipients.
//
// A [Finder] watches one directory or a tree. [Finder.Find] returns the files that are ready,
// according to the configured [Readiness]. For every other file it records a reason, and
// [Finder.Stats] counts the reasons. File system events trigger checks and show how a file
// arrived. A pass over the whole directory finds the files that had no event.
//
// The package changes nothing in the directory. The caller claims a file by renaming it away, and
// calls [Finder.ClaimFailed] if that fails or [Finder.PutBack] if it undoes the claim.
package intake
