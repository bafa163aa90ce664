package loan

import (
	"fmt"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Terms describes the copy for which a loan stands.
type Terms struct {
	Size  int64
	MTime time.Time
	Mode  fs.FileMode // only the permissions
	Note  string      // lets the lender continue after a restart
}

// The first words of a link's target.
const (
	wordLent      = "lent"
	wordWithdrawn = "withdrawn"
)

const targetFormat = "%s %d %d %o %q"

func (t Terms) target(word string) string {
	return fmt.Sprintf(targetFormat, word, t.Size, t.MTime.UnixNano(), uint32(t.Mode), t.Note)
}

// parseTarget reports false for a link that is no loan.
func parseTarget(target string) (t Terms, word string, ok bool) {
	var nanoseconds int64
	_, err := fmt.Sscanf(target, targetFormat, &word, &t.Size, &nanoseconds, &t.Mode, &t.Note)
	t.MTime = time.Unix(0, nanoseconds)
	return t, word, err == nil && (word == wordLent || word == wordWithdrawn)
}

func (t Terms) stat() disk.Stat {
	return disk.Stat{Size: t.Size, MTime: t.MTime, Mode: t.Mode | fs.ModeTemporary, Links: 1}
}

// IsLoan reports whether metadata from a directory of a [Set] describes a loan. The copy that fills the loan has the same
// size, but another inode.
func IsLoan(st disk.Stat) bool { return st.Mode&fs.ModeTemporary != 0 }
