package safepath

import (
	"errors"
	"fmt"
)

// ErrReplaced is returned when a path led to two different files during one call.
var ErrReplaced = errors.New("the path was replaced while it was being opened")

// LinkError is returned, inside an fs.PathError, for a symbolic link that root does not follow.
type LinkError struct {
	Link   string // path of the link
	Target string // content of the link
	UID    int    // owner of the link
}

// Error names the link, the reason and the remedy.
func (e *LinkError) Error() string {
	subject := "root"
	if ReadsAll() {
		subject = "a node with --read-all"
	}
	return fmt.Sprintf("%s does not follow the symbolic link %q, because its owner (uid %d) does not own its target %q; remove the link, or name the target if you trust it",
		subject, e.Link, e.UID, e.Target)
}
