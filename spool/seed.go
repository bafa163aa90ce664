package spool

// IDSeed is a value that a sender states, and from which an inbox derives the [FileID]. A sender cannot state the id
// itself, because it could then make a consumer skip the file of another sender. A seed has one of two forms:
//
//   - The output of a worker has 32 lower-case hexadecimal digits, and its file id is a hash of them. No seed yields the
//     id of a file that is no output, and the id of an output does not reveal its seed.
//   - A file that an operator has moved out of a worker's queue has the [ID] under which it was first delivered. A worker
//     uses the seq of that id instead of the present seq, which the sender could choose anyway. Other inboxes ignore it.
//
// The derivations must never change, because nodes of different versions must agree.
type IDSeed string

// OnwardSeed returns the seed with which a file travels on, or "" if it is not the output of a worker.
//
// A file that leaves a worker is its output. The output's seed depends on the worker's cluster, because two pools may get
// the same input and send different results to one inbox.
func OnwardSeed(tag string) IDSeed {
	if id := FileIDOf(tag); id != "" && IsWorkerFile(tag) {
		return IDSeed(NewFileID([]byte(string(id) + WorkerTag + tagLine(tag, WorkerTag))))
	}
	return IDSeed(hexLine(tag, OnwardTag, fileIDBytes))
}

// OfResult returns the seed for one of several results of a worker, or "" if s is not the seed of an output. The name
// distinguishes the results of one input.
func (s IDSeed) OfResult(name string) IDSeed {
	if !s.IsOutput() {
		return ""
	}
	return IDSeed(NewFileID([]byte(string(s) + "\nresult " + name)))
}

// IsValid reports whether the seed has one of the two forms.
func (s IDSeed) IsValid() bool {
	_, isMoved := s.FirstID()
	return isMoved || s.IsOutput()
}

// IsOutput reports whether the seed belongs to the output of a worker.
func (s IDSeed) IsOutput() bool { return isHexOf(string(s), fileIDBytes) }

// FirstID returns the id in the seed of a moved file. ok is false for any other seed.
func (s IDSeed) FirstID() (id ID, ok bool) {
	if s == "" {
		return id, false
	}
	id, err := ParseID(string(s))
	return id, err == nil
}

// TagLines returns the lines of a tag with the file id and the seed of an output, or "" for any other seed.
func (s IDSeed) TagLines() string {
	if !s.IsOutput() {
		return ""
	}
	line := OnwardTag + string(s) // the identity of no other file has this form
	return FileIDTag + string(NewFileID([]byte(line))) + line
}
