package fetch

import (
	"context"
	"errors"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// Check verifies that this process can write to the outbox and list the source. It opens no remote file, changes
// nothing, and works beside a running fetcher.
func Check(ctx context.Context, cfg Config) error {
	if _, err := newFetcher(cfg); err != nil {
		return err
	}
	if err := connector.CheckWritable(cfg.Out); err != nil {
		return err
	}
	isListed := false
	err := cfg.Source.List(ctx, nil, func([]remote.Entry) error {
		isListed = true
		return errors.New("the first page is enough")
	})
	if isListed {
		return nil
	}
	return err
}
