package copydir

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// UnenteredError is the ErrUnreadableDir of one directory, which may also be too deep.
type UnenteredError struct{ Dir string }

func (e UnenteredError) Error() string {
	return fmt.Sprintf("%q %s", e.Dir, intake.Unentered(e.Dir).Text)
}

// Unwrap returns ErrUnreadableDir.
func (e UnenteredError) Unwrap() error { return ErrUnreadableDir }

// IsTooDeep reports whether the directory is beyond [spool.MaxDepth].
func (e UnenteredError) IsTooDeep() bool { return intake.Unentered(e.Dir) == intake.TooDeep }
