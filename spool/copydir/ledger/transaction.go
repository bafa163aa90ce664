package ledger

// Entry says that a version of a file is due for some targets.
type Entry struct {
	Seq  uint64 `json:"seq"`
	Name string `json:"name"`
	At   int64  `json:"at"` // when it was added, in Unix milliseconds
	Lane Lane   `json:"lane,omitempty"`
	// To has the unassigned queues of the file's clusters. In LaneRepeat, it has the targets themselves.
	To      []string `json:"to,omitempty"`
	Repeats uint64   `json:"repeats,omitempty"` // in LaneRepeat, the version
	IsLater bool     `json:"later,omitempty"`   // in a tree, the name has had an earlier version
	Follows bool     `json:"follows,omitempty"` // in LaneRepeat, the target has not accepted the name before
	// IsDoubted reports that an inbox may have the version, although no record shows it.
	IsDoubted bool `json:"doubted,omitempty"`

	// SendsBit reports that the copy that a batch makes is executable. It is not stored.
	SendsBit bool `json:"-"`
}

// transaction is one line of the log, so it applies completely or not at all.
type transaction struct {
	Format    int                          `json:"format,omitempty"`
	Outbox    string                       `json:"outbox,omitempty"` // the id of the outbox that has the queued files
	Head      uint64                       `json:"head,omitempty"`
	SetUp     setUp                        `json:"set_up,omitzero"`
	Entries   []Entry                      `json:"entries,omitempty"`
	Records   map[TargetSet][]storedRecord `json:"records,omitempty"` // by Record.Owed
	Feeds     []*Feed                      `json:"feeds,omitempty"`
	Dropped   []Dropped                    `json:"dropped,omitempty"`
	Withheld  []WithheldCopy               `json:"withheld,omitempty"`
	Discarded []Sum                        `json:"discarded,omitempty"` // the keys of the Records that are discarded
	Staged    map[TargetSet][]string       `json:"staged,omitempty"`    // the names in stage/, by their targets
	Forgotten []byte                       `json:"forgotten,omitempty"` // see tombstones
}

// storedRecord is the form of a record in the log.
type storedRecord struct {
	Record
	exceptions
}

func (t *transaction) items() int {
	n := len(t.Entries) + len(t.Feeds) + len(t.Withheld)
	for _, records := range t.Records {
		n += len(records)
	}
	return n
}

func (t *transaction) addRecord(r Record) {
	if t.Records == nil {
		t.Records = map[TargetSet][]storedRecord{}
	}
	t.Records[r.Owed()] = append(t.Records[r.Owed()], storedRecord{r, r.exceptions()})
	if r.IsDiscarded() {
		t.Discarded = append(t.Discarded, r.Key)
	}
}
