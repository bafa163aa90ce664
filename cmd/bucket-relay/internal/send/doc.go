// Package send sends individual files to a cluster synchronously, without a local node or outbox.
//
// A [Sender] gets the cluster's collectors from a running node, its [Source], and selects among
// them as an uploader does. It reports the outcome for each file as a [Result], and intermediate
// steps to a [Progress]. It keeps no state on disk: files that are undelivered when the process
// exits are not retried.
//
// [Sender.Wait] then waits until the consumers have processed the files, and sends lost files again.
//
// # Terms
//
// A copy is a file at one collector, and that collector is the copy's holder. A copy is open until the wait has an
// outcome for it. It is lost if its holder may no longer have it.
package send
