// Package version1 handles version 1 of the outbox format, which had no queues. It has this layout below .relay:
//
//	claimed/<id>.<name>                a claimed file
//	claimed/@<collector>/<id>.<name>   a claimed file that is bound to a collector
//	dead/<id>.<name>                   a dead letter
//	dead/<id>.<name>.json              the reason
//	dead/.retry.<id>.<name>            the record of a retry in progress
//
// [Open] renames claimed/ to old/ and puts a file in its place, so that older builds reject the
// outbox instead of overlooking the queues. Package outbox moves the files in old/ into queues,
// and those in dead/ when they are retried.
package version1
