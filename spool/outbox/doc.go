// Package outbox is the sender's side of the spool: an ordinary directory, where a
// service puts files, and below it a queue for each collector that some wait for.
//
// A queue is a directory, so ls shows what waits for whom. [Outbox.Pick] finds finished
// files and puts them into the queues of their recipients; [Queue.Take] hands a file out in
// its turn, [Queue.Finish] removes it. Everything else that can happen to a file
// – another collector takes over, it changed, it is given up, it is tried again – is a
// rename. No database could disagree with the directories, and no table of collectors
// can void what lies in them.
//
//	<outbox>/
//	  <name>                              ready or not yet; the producer's
//	  <directory>/<name>                  likewise, with Subdirectories; .<directory>%<name> in a queue
//	  .relay/
//	    queues/
//	      <cluster>@<collector>/<id>.<name>    the file, for that collector alone
//	      <cluster>@<collector>/<id>.<name> -> ../../shared/<id>    a marker: others get it, too
//	      <cluster>@/<id>.<name>               for whichever member of the cluster takes it
//	      <cluster>@<collector>/long~<hash>~…  an entry above 255 bytes; see [disk.WithLongNames]
//	    shared/<id>                       the bytes of a file that has markers
//	    shared/<id>.to                    the queues that a file is being copied to; see copies.go
//	    digests/<id>, <id>-<queue hash>   the digest of a waiting file; see digest.go
//	    links/                            reveals a copy that lost its hard links; see relink.go
//	    dead/<queue>/<id>.<name>          set aside: a file or a marker
//	    dead/<queue>/<id>-why.<name>      the reason, as JSON
//	    done/<id>.<name>                  the .done file of a file that is being claimed
//	    claimed                           keeps earlier builds away; see package version1
//	    reserve/                          room for the first claims on a full disk
//	    old/                              claims of an earlier build, until they are in queues
//	    lock, spool-id, epochs            who has the outbox open, its uuid, the epochs of its runs
//
// An id is <epoch, 16 hex digits>.<seq, hex>: the epoch is drawn by each open, the seq
// is the time of the claim; see ids.go. With the uuid of the outbox in front it is the
// [spool.ID] that collectors see.
//
// A marker is one symbolic link with a hard link in each of the file's queues. Its link
// count says how many queues still have the file; the last one to let go removes the
// bytes, and then its marker. So a marker without bytes means nothing, wherever a crash
// left it: the claim never happened, or all is over. Whoever meets one removes it.
//
// A file that has to wait is sealed: [Outbox.SealLoop] syncs it and records its SHA-256.
// [File.Verify] then detects corruption before the file is sent.
//
// The package knows no network and no cluster but by name. It remembers nothing that a
// restart would have to know: the files in memory are the first of each queue, the rest
// is on disk only.
package outbox
