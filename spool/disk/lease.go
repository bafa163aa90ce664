package disk

import "fmt"

// GuardLeases returns d, wrapped if necessary so that [File.Writer] gives only answers that are
// meaningful on its file system. The wrapper also covers the directories below d.
//
// Writer requests a lease: a refusal means "has a writer", and a grant means "has no writer". On
// FUSE a lease detects only the writers that use this mount, so only "has a writer" is reliable.
// NFS 4 and SMB refuse a lease whenever the server granted no delegation, so neither answer is
// reliable. The wrapper returns ErrNoLease instead of an unreliable answer.
func GuardLeases(d Dir, on FileSystem) Dir {
	if on.IsLocal() {
		return d
	}
	return &remoteDir{d, on}
}

type remoteDir struct {
	Dir
	on FileSystem
}

func (d *remoteDir) Unwrap() Dir { return d.Dir }

func (d *remoteDir) Sub(name string, create bool) (Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return &remoteDir{sub, d.on}, nil
}

func (d *remoteDir) Open(name string) (File, error) {
	f, err := d.Dir.Open(name)
	if err != nil {
		return nil, err
	}
	return remoteFile{f, d.on}, nil
}

type remoteFile struct {
	File
	on FileSystem
}

func (f remoteFile) Writer() (bool, error) {
	if f.on.Kind == FUSE {
		if busy, _ := f.File.Writer(); busy { // an error means the same as a granted lease: unknown
			return true, nil
		}
	}
	return false, fmt.Errorf("%w: the file is on %s", ErrNoLease, f.on.Name)
}
