package delivery

import (
	"context"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// RetrySelected is Retry for the selected dead letters. It does not read the others.
func (u *Uploader) RetrySelected(ctx context.Context, selects outbox.DeadSelector, match func(outbox.Dead) bool) (int, error) {
	defer u.pickEnded()
	return u.outbox.RetrySelected(ctx, selects, match, u.admit)
}
