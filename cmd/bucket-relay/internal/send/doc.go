// Package send sends individual files to a cluster synchronously, without a local node or outbox.
//
// A [Sender] gets the cluster's collectors from a running node, its [Source], and selects among
// them as an uploader does. It reports the outcome for each file as a [Result], and intermediate
// steps to a [Progress]. It keeps no state on disk: files that are undelivered when the process
// exits are not retried.
//
// [Sender.Wait] then waits until the consumers have processed the files, and sends lost files again.
package send
