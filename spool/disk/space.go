package disk

import "fmt"

// Limits for the default reserve of a file system.
const (
	reservePercent  = 1
	maxReserveBytes = 256 << 20
	minFreeInodes   = 16
)

// Reserve returns the default number of bytes to keep free: 1 % of the file system, at most 256
// MiB.
func (s Space) Reserve() int64 { return min(s.TotalBytes/100*reservePercent, maxReserveBytes) }

// Shortage returns a message if writing n more bytes would leave fewer than reserve bytes free, or
// if inodes are running out. It returns "" if there is enough space or if the space is unknown.
func (s Space) Shortage(reserve, n int64) string {
	if s.TotalBytes > 0 && max(n, 0) > s.FreeBytes-reserve {
		return fmt.Sprintf("%s are free, and %s are held in reserve", formatBytes(s.FreeBytes), formatBytes(reserve))
	}
	if inodes := max(minFreeInodes, s.TotalInodes/1000); s.TotalInodes > 0 && s.FreeInodes <= inodes {
		return fmt.Sprintf("%d inodes are free, and %d are held in reserve", s.FreeInodes, inodes)
	}
	return ""
}

// formatBytes formats a number of bytes for a message.
func formatBytes(n int64) string {
	switch {
	case n < 1e6:
		return fmt.Sprintf("%d bytes", n)
	case n < 1e9:
		return fmt.Sprintf("%.1f MB", float64(n)/1e6)
	}
	return fmt.Sprintf("%.1f GB", float64(n)/1e9)
}
