package disk

// Identity distinguishes a file or directory from its copies. It survives a rename and a reboot. It has no
// device number, because a reboot may change that.
type Identity struct {
	// Each field is 0 if it is unknown. Generation and Born distinguish files that have had the same inode number.
	Inode      uint64
	Generation uint64
	Born       int64 // the time of the inode's creation, in nanoseconds since 1970
}

// Matches reports whether nothing shows that a and b belong to different files. The time counts only without
// a generation, because btrfs can lose it in a power cut.
func (a Identity) Matches(b Identity) bool {
	switch {
	case a.Inode != 0 && b.Inode != 0 && a.Inode != b.Inode:
		return false
	case a.Generation != 0 && b.Generation != 0:
		return a.Generation == b.Generation
	}
	return a.Born == 0 || b.Born == 0 || a.Born == b.Born
}
