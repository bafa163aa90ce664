package delivery

import (
	"context"

	"github.com/bucket-relay/bucket-relay/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

func (*fakeLink) Ask(context.Context, string, []string) ([]spool.Processing, error) {
	return nil, failWith(link.Refused, link.CodeNotAcknowledged)
}

func (*linkNet) Ask(context.Context, string, []string) ([]spool.Processing, error) {
	return nil, failWith(link.Refused, link.CodeNotAcknowledged)
}
