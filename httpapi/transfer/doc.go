// Package transfer delivers files from one node to another over HTTP. [Client] sends them, and
// [Collector] receives them and passes them to an [Inbox]. Both ends of the protocol are in this
// package, so that each header and body has exactly one encoder and one parser.
//
// A Client only makes requests. Uploaders use it through [link.Link], which chooses the requests that
// a collector supports.
//
// Subpackage link defines that interface, patch encodes a new version of a file, and compress compresses
// connections.
//
// # A delivery
//
//	PUT /<escaped name> HTTP/1.1
//	Content-Length: 1024
//	Idempotency-Key: "3f0c…e1.00c0ffee00c0ffee.2a"
//	Repr-Digest: sha-256=:<base64>:
//	Relay-Mtime: 2026-07-01T12:00:00.000000000Z
//	Relay-Cluster: cluster1
//	Relay-Hops: n1, n2
//	Relay-Sender: hub
//	Relay-Settled: 00c0ffee00c0ffee=28
//	Relay-To: 8d1f…20/c1
//
//	201 Created    {"id":…,"name":…,"published_as":…,"size":…,"sha256":…,"collector":…,"durability":"group"}
//	200 OK         the same receipt, if the id was delivered before
//	4xx and 5xx    a problem document (RFC 9457) with a stable code
//
// All of these headers are optional. A plain PUT is also a durable delivery, but at-least-once. A
// large file may be sent with chunked encoding: Upload-Length then gives its size,
// "Relay-Digest-Follows: ?1" is set, and Repr-Digest is a trailer. Relay-To may appear on any
// request to a collector and names the intended network and collector. Relay-Sender is the name that
// the sender states; see [CollectorConfig.NameSender].
//
// "Relay-File-Seed: <seed>" states a file's [spool.IDSeed]. A compact batch cannot state it.
//
// "Relay-Run: <run>" states the [spool.Run] of a result. A collector ignores it unless the run is anonymous, or the
// sender may collect for its pool. An inbox that publishes runs whole responds to the last result with 409
// "run-incomplete" until it has the others. "Relay-Retry: <hex>", "Relay-Resent: <hex>" and "Relay-Deleted: <sums>" state
// the fields of a job's [spool.Arrival] that have these names. A compact batch cannot state these four headers.
//
// # Batches
//
// A POST to / delivers many small files. Every collector that accepts batches accepts
// multipart/mixed, with the headers above on each part, and responds with one line of JSON per
// part. A collector that lists application/vnd.bucket-relay.batch in the Accept-Post header of its
// responses also accepts the compact format:
//
//	batch   = *group 0x00
//	group   = count:byte digest:32 bytes count*record
//	record  = flags:byte id:delta name:delta size:uvarint
//	          [cluster:string] [hops:string] [watermarks:string] [seconds:varint nanoseconds:uvarint]
//	          [position:delta] content:size bytes
//	string  = length:uvarint bytes
//	delta   = shared:byte rest:string     the first shared bytes are those of the previous record
//
// The flags 1, 2, 4, 8 and 32 announce the optional fields in their order, and 16 marks a possible
// duplicate. A record without a cluster or hops inherits them from the previous record. The strings
// have the syntax of their headers, except that id and name are neither quoted nor escaped.
//
// If count is 1, digest is the SHA-256 of the content. Otherwise the group has up to 32 files of at
// most 2 KiB each, and digest is the SHA-256 of their file list:
//
//	list    = *(id:string size:uvarint SHA-256 of the content:32 bytes)
//
// The collector stages no file of a group before it has checked that digest. Its response has the
// type application/vnd.bucket-relay.results:
//
//	{"files":512,"listed":[7],"sha256":…,"collector":…,"durability":"group"}
//	{"status":507,"code":"full",…}
//
// The first line says how many files have a result. A file is listed, by its index, if it was
// rejected, superseded, delivered before, or has caused a numbered name. Its line follows, as in the response
// to a multipart batch. All other files are published, and sha256 is the SHA-256 of the file list of
// their receipts.
//
// # Order
//
// With "Relay-In-Order: ?1" on the request, the first file that fails ends a batch of either format.
// The later files get the code "behind". A collector repeats the header in its response, also to a
// single file, and a sender sends an ordered batch only after such a response.
//
// "Relay-After: <idempotency key>" on a PUT, PATCH or POST names an earlier file. A collector that has
// neither a ledger row nor a watermark for that file rejects the whole request with 409 "after-unknown".
//
// # Processing states
//
// A response with receipts has "Relay-Acknowledge: processed" if the sender should retain the files
// until they are processed. The sender then queries up to 512 files at a time with "RELAY-ASK /". The
// request may have Relay-To and Relay-Cluster. Its body is:
//
//	query   = 1*(0x00 key:string | ids)
//	ids     = count:uvarint outbox:16 bytes epoch:8 bytes count*(step:uvarint)
//
// The first form is any idempotency key. The second is a list of item ids of one epoch, which is
// big-endian. Each step is added to the previous sequence number, starting at 0.
//
// The response has the type application/vnd.bucket-relay.states, and covers the files in their order:
//
//	states  = 1*(count:uvarint state:byte [reason:string]) checksum:8 bytes
//
// The states are 1 unknown, 2 pending, 3 failed, 4 discarded and 5 processed. Only state 3 has a reason,
// of up to 120 printable ASCII characters. The checksum is the start of the SHA-256 of the query followed
// by the response up to the checksum.
//
// A collector that does not acknowledge processed files responds 405 with a problem document. Any error
// of the inbox results in 503.
//
// # Workers
//
// A collector with the option `worker` adds its [spool.Load] to responses with receipts. stopped is in seconds:
//
//	Relay-Worker: unread=12, running=1, finished=340, stopped=0, state=working, slots=4, retrying=0
//
// The last two members are absent if both are zero. The limit follows, as in ", limit=8, receiving=1". At its limit, the
// worker rejects a new file with 503 "at-limit".
//
// A worker also accepts a query at /follow, whose body may be empty; see [spool.Follow]. With
// "Relay-Await: <[spool.Load.Fingerprint]>" and "Relay-Hold: <milliseconds>", it holds the request until its load differs,
// for up to 25 s. With "Relay-Order: recall", "recall-retries", "remove" or "restore", it applies that [spool.WorkerAction]
// and responds at once. The response has Relay-Worker, and may have the states 6 recalled and 7 recalled-in-doubt. Other
// collectors respond 405.
//
// The inbox of `bucket-relay work` appends ", tries=10, asking=1". Its held request also ends when asking rises, and
// after 1 s while asking is positive. The order "remove" and /discard delete a job in any state. They get 503 while the
// job's command has not ended.
//
// # Jobs
//
// A collector that acknowledges processed files accepts a query for up to 128 files at /explain, /retry, /discard and
// /cancel, and first applies that [spool.WorkerAction]. A collector with a
// network key responds 405 if the sender has no credentials, because it cannot separate such senders. The response has the type
// application/vnd.bucket-relay.jobs, and a [spool.Job] for each file:
//
//	jobs    = 1*(state:byte age:uvarint [failure]) checksum:8 bytes
//	failure = reason:string code:string attempts:uvarint cause:string output:string
//
// A state may also be 8 output-pending, or 9 running. The age is in milliseconds, and only state 3 has a failure. Its cause and its
// output have up to 1000 bytes each.
//
// A worker that states tries also accepts /progress, /isolate and /release. The response to /progress has another form:
//
//	progress = 1*(state:byte age:uvarint interrupted:uvarint retry:uvarint failure) checksum:8 bytes
//
// retry is 0 unless the job awaits a retry, and then 1 more than the milliseconds until that is due.
//
// Since version 0.12.0, every such collector also accepts /watch and /stop. Their response has a third form:
//
//	attempts = host:string 1*(state:byte age:uvarint attempt:uvarint running:uvarint line:string failure) checksum:8 bytes
//
// host is empty unless the collector is a worker. running is in milliseconds, and line has up to 1000 bytes.
//
// # Taking over
//
// The sender of a copied directory asks with "RELAY-ASK /existing" which files another program has put into the inbox.
// "RELAY-ASK /verify" also compares the sender's own files; takeover.go has its format.
// The request may have Relay-To, Relay-Cluster, Relay-Sender and Relay-Hops. Its body is {"outbox":ID,"files":[...]}
// with up to 512 of [spool.Candidate], and no null. The response is a [spool.Matches] of the type
// application/vnd.bucket-relay.matches+json. A collector without the feature responds 405, and gets all files.
//
// # Versions
//
// "Relay-Position: <run>.<seq>" states a file's [spool.Position]. A collector that replaces files or is a worker has
// "Relay-Positions: ?1" in its responses, and a sender omits positions once a collector has responded without it.
// The type of a compact batch with positions ends in "; positions=1". If the inbox keeps a newer version, the receipt
// has "superseded":true, and either "harmless":true or the name of that version's sender in "winner".
// With "Relay-Wins: ?1", a file replaces the version of any other outbox. A compact batch cannot state that.
//
// The sender of a copied directory adds "Relay-Source: <id>" to its deliveries and queries; see [spool.Arrival.Source].
// Version 0.12.0 ignores it. A collector with [CollectorConfig.Updates] responds with "Relay-Updates: ?1" and
// "Relay-Positions: ?1". If a copied file meets another file and the inbox keeps both, the receipt has the numbered name of
// one of them in "beside".
//
// # Trees
//
// A collector whose response to RELAY-WHO has "Relay-Tree: ?1" accepts the names of [spool.CheckTreePath]. An empty
// file whose name ends with a slash creates a directory. "Relay-Executable: ?1", or the flag 64 in a compact batch,
// makes a file executable. A sender offers such entries to no other collector.
//
// # Outdated jobs
//
// A request RELAY-WHO with "Relay-Replacement: ?1" asks for the inbox's [Replacement]. The response to an authorized
// sender has it in the same header.
//
// # Tallies
//
// The sender of a copied directory adds "Relay-Tally: <outbox id>=<rollbacks>.<files>" to its deliveries and to
// [Client.InboxState]. That is the highest [spool.Tally] that the collector has stated. A collector that replaces files
// responds with "Relay-Tally: <rollbacks>.<files>". A worker concludes that the path identifies the job's input. Other
// collectors ignore the header.
//
// A takeover or verification with that header adds its identical files to the tally.
//
// # Patches
//
// A collector with "Relay-Patches: ?1" in its responses accepts a file as a patch to the file that it replaces:
//
//	RELAY-PATCH /<escaped name> HTTP/1.1
//	Relay-Base: sha-256=:<base64>:
//	Relay-Base-Proof: sha-256=:<base64>:
//	Upload-Length: 5242880
//
// Package patch defines the body and the proof. The other headers and the responses are those of a PUT, and
// Idempotency-Key and Repr-Digest are required. Repr-Digest, Upload-Length and an Upload-Offset refer to the new
// file, so a patch and the whole file can resume each other. 412 "patch-rejected" asks for the whole file.
//
// # Compression
//
// Bodies are never compressed. On a slow link, package compress compresses the whole connection. A
// collector adds "Relay-Slow-Link: ?1" to a response if the request's body arrived slowly.
//
// # Terms
//
// An exchange is one request that carries files, as the sender sees it. A try is the use of one connection by an
// exchange. An exchange has several tries if a reused connection breaks.
//
// A scoped key is an idempotency key in the form that the inbox records. The collector derives it for each
// request (see keySpace), so that no sender reaches the files of another.
package transfer
