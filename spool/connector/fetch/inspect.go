package fetch

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// SkipExisting records the selected files that the source has now, without fetching them. They are
// never fetched or removed, unless they change. It returns the errors of Once.
func SkipExisting(ctx context.Context, cfg Config) (Summary, error) {
	return withFetcher(cfg, func(f *fetcher) error {
		if err := f.recover(); err != nil {
			return err
		}
		if err := f.list(ctx); err != nil {
			return err
		}
		versions := slices.DeleteFunc(f.listing.leftVersions(), func(v remote.Version) bool { return strings.HasSuffix(v.Name, "/") })
		for _, c := range f.listing.fresh {
			versions = append(versions, c.Version)
		}
		for _, v := range versions {
			f.ledger.set(&record{Version: v, state: skipped, confirmedAt: f.listing.began.Unix()})
		}
		if err := f.ledger.commit(); err != nil {
			return err
		}
		slices.SortFunc(versions, compareVersions)
		for _, v := range versions {
			f.cfg.Report(resultOf(v, Skipped))
		}
		f.summary.Skipped = len(versions)
		return nil
	})
}

// DryRun reports what Once would fetch and remove. It changes nothing, and works beside a running fetcher.
func DryRun(ctx context.Context, cfg Config) (_ Summary, err error) {
	f, err := newFetcher(cfg)
	if err != nil {
		return Summary{}, err
	}
	dir, err := f.cfg.OpenDir(f.cfg.Out)
	if err != nil {
		return Summary{}, outboxError(f.cfg.Out, err)
	}
	root := disk.NewTree(dir)
	defer func() { _ = root.Close() }() // it was only read
	f.ledger, err = peekLedger(root, f.cfg.location)
	if err != nil {
		return Summary{}, outboxError(f.cfg.Out, err)
	}
	ready, others, err := f.survey(ctx, func() error { return nil })
	if err != nil {
		return Summary{}, err
	}
	for _, v := range ready {
		if f.mayDownload(v) {
			f.summary.Fetched++
			f.summary.Bytes += v.Size
			f.cfg.Report(resultOf(v, WouldFetch))
		}
	}
	f.notReady = others
	f.reportNotReady()
	var delivered []*record
	if f.cfg.removes() {
		f.reportUnremovable()
		f.countRecent()
		delivered, f.summary.Kept, err = f.removable(root)
	}
	for _, r := range delivered {
		f.cfg.Report(resultOf(r.Version, WouldRemove))
	}
	f.summary.Removed = len(delivered)
	f.summary.Failed = len(f.failures.files)
	return f.summary, err
}

// peekLedger loads the ledger of a source without its lock.
func peekLedger(outbox *disk.Tree, source string) (*ledger, error) {
	dir, err := outbox.OpenDir(path.Join(fetchDir, shortHash(source)))
	if errors.Is(err, fs.ErrNotExist) {
		return &ledger{}, nil
	}
	if err != nil {
		return nil, err
	}
	l, err := loadLedger(dir, source)
	return l, errors.Join(err, dir.Close())
}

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
