package httpapi

// Account says what has become of the entries of an outbox or a copied directory, as of the last scan. Each entry is
// delivered, to go, failed or left out. A directory is an entry only if it is empty or is not entered.
type Account struct {
	// Delivered counts the files with a receipt from every inbox that was due to get them. For a copied directory, these
	// are present files in their present versions. For an outbox, the count begins when it is opened.
	Delivered int `json:"delivered"`
	ToGo      int `json:"to_go"`    // files that are being written, wait or are being sent
	Failed    int `json:"failed"`   // dead letters, and entries that cannot be sent as they are
	LeftOut   int `json:"left_out"` // entries that are not meant to be sent
	// Directories counts the empty directories of a tree among the delivered, to-go and failed files.
	Directories int `json:"directories,omitempty"`

	DeliveredBytes int64   `json:"delivered_bytes"`
	ToGoBytes      int64   `json:"to_go_bytes"`           // an estimate for an outbox that was opened with a large backlog
	SentBytes      int64   `json:"sent_bytes,omitempty"`  // the part of ToGoBytes that has left in running uploads
	BytesPerS      int64   `json:"bytes_per_s,omitempty"` // over the last 30 seconds, before compression; omitted while nothing moves
	LeftS          float64 `json:"left_s,omitempty"`      // the time that the files to go need at that speed, unless they are jobs
	// Counting is set while the directory may have more entries, because a scan has not ended or cannot see all of them.
	Counting bool `json:"counting,omitempty"`
	// Jobs is omitted until an inbox has asked the open outbox to retain a file.
	Jobs Jobs `json:"jobs,omitzero"`
	// KeptBoth is omitted unless a copied file has met another file in an inbox within the last day.
	KeptBoth KeptBoth `json:"kept_both,omitzero"`
}

// KeptBoth counts the deliveries that have met another file under their names. The inbox has kept both files.
type KeptBoth struct {
	Files  int    `json:"files"`
	Name   string `json:"name"`   // of the last such file
	Beside string `json:"beside"` // the numbered name that it or the other file has received
}

// Files returns the number of files that are not left out.
func (a Account) Files() int { return a.Delivered + a.ToGo + a.Failed }

// Bytes returns how many bytes have been sent, and the size of the files that are delivered or to go.
func (a Account) Bytes() (sent, total int64) {
	return a.DeliveredBytes + a.SentBytes, a.DeliveredBytes + a.ToGoBytes
}

// LeftOut counts the entries of a directory that are not sent for the same reason, as of the last scan. An excluded
// directory counts once.
type LeftOut struct {
	// Kind is hidden, link, special, empty-directory, temporary, pattern, rules, system, done-file, skipped, discarded,
	// result, conflict, reserved, own, needs-tree or unmounted. Later versions may add kinds.
	Kind    string `json:"kind"`
	Reason  string `json:"reason"` // human-readable; it continues a sentence that begins with one entry
	Entries int    `json:"entries"`
	Sample  string `json:"sample,omitempty"` // the path of one of the entries
	Remedy  string `json:"remedy,omitempty"` // how to have the entries sent, if another node must change
}

// Wait is a request to scan directories, and to wait for the files that they have now.
type Wait struct {
	// Directories has paths or names of outboxes and copied directories. The default is all of them.
	Directories []string `json:"directories,omitempty"`
	// Verify also compares each copied directory with its inboxes. A difference, or an inbox that cannot respond, fails
	// the directory. The request must not name an outbox.
	Verify bool `json:"verify,omitempty"`
	// Repair implies Verify. It also sends the files that are missing or differ, and compares them again.
	Repair bool `json:"repair,omitempty"`
	// Processed says whether to wait until each file is processed or has failed. A directory is then delivered only if none
	// has failed or was discarded. By default, that applies to each directory whose inboxes report outcomes, except with
	// Verify or Repair. The value true requires such inboxes, and cannot be combined with Verify or Repair.
	Processed *bool `json:"processed,omitempty"`
}

// WaitOutcome is the state of a wait.
type WaitOutcome string

// The outcomes of a wait.
const (
	WaitPending   WaitOutcome = "pending"
	WaitDelivered WaitOutcome = "delivered" // each awaited entry is delivered or left out
	WaitFailed    WaitOutcome = "failed"
)

// Waited is the state of a wait.
type Waited struct {
	Done        bool              `json:"done"` // all directories are delivered, or one has failed; with verify or outcomes, none is pending
	Directories []WaitedDirectory `json:"directories"`
}

// WaitedDirectory is the state of one directory of a wait.
type WaitedDirectory struct {
	Name    string      `json:"name"` // of its outbox
	Path    string      `json:"path"`
	Copied  bool        `json:"copied,omitempty"`
	Outcome WaitOutcome `json:"outcome"`          // pending, delivered or failed
	Reason  string      `json:"reason,omitempty"` // explains the outcome if the status of the outbox does not
	Account Account     `json:"account"`          // it includes the files that have appeared since the wait began
	LeftOut []LeftOut   `json:"left_out,omitempty"`
	// Lacking has those of the entries in LeftOut that the relay has left out by its own guess, or that were discarded, each
	// with a remedy. It is set when the other files have arrived. It does not change the outcome, but the command wait fails
	// for it.
	Lacking []LeftOut `json:"lacking,omitempty"`
	// Verification is set when the comparison of a copied directory has begun.
	Verification *Verification `json:"verification,omitempty"`
	// Processing is set for an open directory whose outcomes are awaited.
	Processing *WaitedProcessing `json:"processing,omitempty"`
	// Unasked has the inboxes that could not be asked whether they have lost files. They do not change the outcome.
	Unasked []UnaskedInbox `json:"unasked,omitempty"`
}

// UnaskedInbox is an inbox that may replace files, and has not responded to a wait.
type UnaskedInbox struct {
	Collector string `json:"collector"` // its id
	Name      string `json:"name"`
	Reason    string `json:"reason"`
}

// Outcome returns the worst outcome of the directories.
func (w Waited) Outcome() WaitOutcome {
	worst := WaitDelivered
	for _, d := range w.Directories {
		if d.Outcome != WaitDelivered && worst != WaitFailed {
			worst = d.Outcome
		}
	}
	return worst
}

// VerificationStage says how far a [Verification] is.
type VerificationStage string

// The stages of a verification.
const (
	VerificationComparing VerificationStage = "comparing"
	VerificationSending   VerificationStage = "sending" // it waits for the files that are on their way, and then compares them
	VerificationDone      VerificationStage = "done"
)

// Verification is the comparison of a copied directory with its inboxes. It omits the entries that are left out, except
// for the kinds discarded and needs-tree.
type Verification struct {
	Stage         VerificationStage `json:"stage"`          // comparing, sending or done
	ComparedFiles int               `json:"compared_files"` // a file counts again when it is compared again
	ComparedBytes int64             `json:"compared_bytes"`
	// Uncompared counts, in the stage done, the files that have appeared or changed behind the comparison. They may be
	// delivered, and do not fail the wait.
	Uncompared int `json:"uncompared,omitempty"`
	// Inboxes has the results, which are final in the stage done. It is empty if no file was compared, or if the directory
	// cannot be read.
	Inboxes []VerifiedInbox `json:"inboxes,omitempty"`
}

// VerifiedInbox is the result of a verification for one inbox.
type VerifiedInbox struct {
	Queue     string `json:"queue"`          // CLUSTER@ID; the id is empty for a cluster whose inboxes share the files
	Name      string `json:"name,omitempty"` // of the collector, such as "files on b"
	Node      string `json:"node,omitempty"`
	Files     int    `json:"files"` // that the inbox should have, including the empty directories of a tree
	Identical int    `json:"identical"`
	Resent    int    `json:"resent,omitempty"` // by a repair
	// Repairs has the first 20 of the resent files, sorted by path, each with the difference that the repair found.
	Repairs []Difference `json:"repairs,omitempty"`
	// Pending counts the files that are not compared yet, because they are on their way.
	Pending int `json:"pending,omitempty"`
	// Different counts the other files by the kind of their difference.
	Different map[string]int `json:"different,omitempty"`
	// Differences has the first 20 of these files, sorted by path.
	Differences []Difference `json:"differences,omitempty"`
	// Replaces reports whether the inbox replaces files. Otherwise a repair cannot correct a file that differs.
	Replaces bool `json:"replaces,omitempty"`
	// BySender reports that each sender has its own directory. Otherwise a missing file may be another sender's.
	BySender bool `json:"by_sender,omitempty"`
	// Error is why the inbox has not compared all files.
	Error string `json:"error,omitempty"`
}

// IsIdentical reports whether the inbox has all its files.
func (in VerifiedInbox) IsIdentical() bool { return in.Error == "" && in.Identical == in.Files }

// Difference is a file that an inbox does not have as it is in the copied directory.
type Difference struct {
	// Kind is missing, differs, renamed, refused, changing, unreadable or damaged. Later versions may add kinds. A changing
	// file has a version that is newer than the wait, and does not fail it.
	Kind string `json:"kind"`
	Path string `json:"path"`
}
