package diskguard

import (
	"math"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Space is a sample of a disk's free space. The zero value means that the space is unknown.
type Space struct {
	FreeBytes, SizeBytes, ReserveBytes int64
	FreeInodes, Inodes                 int64 // Inodes is 0 if the file system has no fixed number of them
	// Shortage says whether free bytes or free inodes are running out. It is "" if neither is.
	Shortage string
}

// SpaceAt samples the disk of path. It blocks if that disk hangs.
func SpaceAt(path string) Space {
	sp, err := disk.SpaceAt(path)
	if err != nil || sp.TotalBytes == 0 {
		return Space{}
	}
	return Space{
		FreeBytes:    sp.FreeBytes,
		SizeBytes:    sp.TotalBytes,
		ReserveBytes: sp.Reserve(),
		FreeInodes:   sp.FreeInodes,
		Inodes:       sp.TotalInodes,
		Shortage:     sp.Shortage(sp.Reserve(), 0),
	}
}

// UsableBytes returns the free bytes beyond the reserve, or math.MaxInt64 if the space is unknown.
func (s Space) UsableBytes() int64 {
	if s.SizeBytes == 0 {
		return math.MaxInt64
	}
	return s.FreeBytes - s.ReserveBytes
}
