package remote

import (
	"context"
	"io"
	"strconv"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Destination stores files on a server. It is the alternative to Config.Command. Its methods must
// return soon after ctx ends, and should return a *Failure. Any other error is taken for an error
// of the local disk, and blocks all files.
type Destination interface {
	// Check verifies that the server is ready for files. The runner calls it before the first file and
	// after a failure that blocks all files. It should read credentials again.
	Check(ctx context.Context) error
	// Deliver stores a file whole and replaces nothing. It returns the name that the file got. It is
	// called concurrently, but never twice at a time for one fingerprint. After an error or a crash it
	// is called again with the saved Progress, and must then not store the file a second time.
	Deliver(ctx context.Context, f *File) (as string, err error)
	// Abandon removes what an unfinished delivery has left on the server. Its file no longer exists.
	Abandon(ctx context.Context, p Progress) error
}

// Prober is a Destination that can test whether its server accepts files. The runner uses it if the
// server has rejected a file and no other file shows whether the server works.
type Prober interface {
	// Probe stores a small test file in the way that Deliver would, and removes it. It returns nil only
	// if the server has accepted the test file. It may run during calls of Deliver, but not twice at a time.
	Probe(ctx context.Context) error
}

// Warner is a Destination that can have a problem which holds up no file. The runner reports the first
// warning once.
type Warner interface {
	// Warning describes the problem and its remedy, or returns "". It may run during the other methods.
	Warning() string
}

// File is an input on its way to a Destination.
type File struct {
	Name    string // a path that passes spool.CheckPath, without the number of an ordered runner
	Size    int64
	Content io.ReaderAt
	// Digests has the SHA-256 of each part of PartBytes. The last part may be shorter, and an empty
	// file has one part. There are at most 10,000 parts.
	Digests   [][32]byte
	PartBytes int64
	// Fingerprint identifies the file by its name in the inbox, its modification time and its content.
	// It has 64 hexadecimal digits.
	Fingerprint string
	// Progress is the value that was last saved for this file, or zero.
	Progress Progress

	// Saver durably stores a new Progress. The runner sets it, and a Destination calls Save.
	Saver func(Progress) error
}

// Progress is what a Destination must remember about a delivery across a crash.
type Progress struct {
	Name   string `json:"name,omitempty"`   // the name that the file may already have on the server
	Step   string `json:"step,omitempty"`   // defined by the Destination
	Upload string `json:"upload,omitempty"` // identifies an unfinished upload on the server
}

// Save durably replaces f.Progress.
func (f *File) Save(p Progress) error {
	if p == f.Progress {
		return nil
	}
	if err := f.Saver(p); err != nil {
		return err
	}
	f.Progress = p
	return nil
}

// Part returns the content of the part with the given index in Digests.
func (f *File) Part(i int) *io.SectionReader {
	start := int64(i) * f.PartBytes
	return io.NewSectionReader(f.Content, start, min(f.PartBytes, f.Size-start))
}

// Names returns the names to try on the server, in order: a.json, a~2.json up to a~9.json, and
// finally a name with the start of the fingerprint. The last one keeps the cost constant for a name
// that is used every day. The list starts at the saved name, if there is one.
func (f *File) Names() []string {
	names := []string{f.Name}
	for n := 2; n <= 9; n++ {
		names = append(names, spool.SuffixedName(f.Name, strconv.Itoa(n)))
	}
	names = append(names, spool.SuffixedName(f.Name, f.Fingerprint[:16]))
	for i, name := range names {
		if name == f.Progress.Name {
			return names[i:]
		}
	}
	return names
}
