package disk

// Kind groups file systems by the rules that their files need.
type Kind int

// The kinds of file systems.
const (
	// Local is a file system that only this host's kernel writes to. A type that is not
	// recognized counts as Local.
	Local Kind = iota
	// FAT is a local FAT or exFAT file system.
	FAT
	// NFS is a mount of any NFS version.
	NFS
	// SMB is a mount of an SMB or CIFS share.
	SMB
	// FUSE is a file system that a process serves, such as sshfs, s3fs, bindfs or virtiofs.
	FUSE
	// OtherRemote is any other network or cluster file system, such as CephFS, 9p or GFS2.
	OtherRemote
)

// FileSystem describes the file system that holds a path.
type FileSystem struct {
	Kind Kind
	// Name is a name for messages, such as "NFS" or "CephFS". For the kind Local it is "local", except for
	// a file system in memory and on Windows, where it is the type, such as "tmpfs" or "NTFS".
	Name string
}

// The file systems that Linux keeps in memory.
var (
	tmpfs = FileSystem{Local, "tmpfs"}
	ramfs = FileSystem{Local, "ramfs"}
)

// CheckSpool returns why no outbox or inbox can be on the file system, or nil. On Windows they need local NTFS.
// Elsewhere an outbox can be on any file system, and an inbox has a check of its own.
func (f FileSystem) CheckSpool() error { return checkSpool(f) }

// IsLocal reports whether this host's kernel sees every access to the files. Leases, locks and
// change events are complete only on such a file system.
func (f FileSystem) IsLocal() bool { return f.Kind == Local || f.Kind == FAT }

// HasChangeTimes reports whether [Stat.CTime] comes from this host's clock, and no producer can set it. Samba and FAT
// report the modification time in its place, and a server has a clock of its own.
func (f FileSystem) HasChangeTimes() bool { return f.Kind == Local }

// IsInMemory reports whether the files have no disk. A write through a memory mapping can then keep a file's times.
func (f FileSystem) IsInMemory() bool { return f == tmpfs || f == ramfs }

// MaxFileBytes returns the size of the largest file on FAT32 or an older FAT. It is 0 for all other file systems.
func (f FileSystem) MaxFileBytes() int64 {
	if f.Kind == FAT && f.Name != "exFAT" {
		return 1<<32 - 1
	}
	return 0
}

// FileSystemOf classifies the file system that holds path, which must exist. It follows symbolic
// links. It blocks while a network file system does not respond. An error is an *fs.PathError.
//
// On systems other than Linux, macOS and Windows, every file system counts as Local.
func FileSystemOf(path string) (FileSystem, error) { return fileSystemOf(path) }
