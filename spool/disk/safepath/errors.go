package safepath

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ErrReplaced is returned when a path led to two different files during one call.
var ErrReplaced = errors.New("the path was replaced while it was being opened")

// LinkError is returned, inside an fs.PathError, for a symbolic link that breaks the rule.
type LinkError struct {
	Link     string // path of the link
	Maker    string // who would gain access, such as "user alice"
	Target   string // where the link leads
	RealPath string // where the whole path leads
	// HasPublicDir reports that every user may write to the target, or to a later directory of the path.
	HasPublicDir bool
}

// Error names the link, the reason and the remedy.
func (e *LinkError) Error() string { return message.OfError(e).String() }

// Explain implements [message.Explainer].
func (e *LinkError) Explain() (reason, remedy message.Text) {
	reason = message.Format("bucket-relay does not follow the symbolic link %q, because %s could have put it there and does not own its target %q",
		e.Link, e.Maker, e.Target)
	if e.HasPublicDir {
		reason = message.Format("%s (a directory that every user may write to does not justify a link)", reason)
	}
	return reason, message.Format("if the link has replaced a directory, restore that directory; if you trust the link, use the real path %q", e.RealPath)
}

// IsRejectedLink reports whether err wraps a [LinkError].
func IsRejectedLink(err error) bool {
	_, ok := errors.AsType[*LinkError](err)
	return ok
}
