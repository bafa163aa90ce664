package backupcmd

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

const (
	// maxNamedRepeats limits the names in the warning about a copied directory.
	maxNamedRepeats = 10
	// listingTime limits how long the listings of large copied directories delay a restore.
	listingTime = 20 * time.Second
)

// warnOfRepeats says which files each copied directory sends again.
func (r *restored) warnOfRepeats(ctx context.Context, cfg config.Config, draft config.Draft) {
	ctx, cancel := context.WithTimeout(ctx, listingTime)
	defer cancel()
	for _, u := range cfg.Uploaders {
		if u.Copy == "" {
			continue
		}
		record, recordErr := draft.ReadFile(filepath.Join(u.Spool, copydir.LogPath))
		_, flagErr := draft.ReadFile(filepath.Join(u.Spool, copydir.NeedsLogPath))
		hasNeedsLogFlag := flagErr == nil
		switch {
		case recordErr == nil:
			r.warn("the copied directory %s will repeat the files that it delivered shortly before %s or later, without a duplicate flag, "+
				"except to inboxes that it can compare (`replace` or `tree`); %s",
				u.Copy, r.Saved.Local().Format(view.ExpiryLayout), listRepeats(ctx, setup.ExistingOf(cfg, u), record, r.Saved))
		case hasNeedsLogFlag || u.NeedsRecord:
			r.warn("the backup has no record of the copied directory %s, so none of its files are sent until you run %s", u.Copy, cli.Suggest("confirm", u.Copy))
		default:
			r.warn("the backup has no record of the copied directory %s, so all its files may repeat; to decide about them first, add `needs_record: true` to its entry", u.Copy)
		}
	}
}

func listRepeats(ctx context.Context, existing copydir.Existing, record []byte, saved time.Time) string {
	names, err := copydir.Repeats(ctx, existing, record, saved)
	switch {
	case ctx.Err() != nil:
		return "listing them has taken too long"
	case err != nil:
		return fmt.Sprintf("they cannot be listed (%v)", err)
	case len(names) == 0:
		return "it has no such file now"
	}
	list := strings.Join(names[:min(len(names), maxNamedRepeats)], ", ")
	if len(names) > maxNamedRepeats {
		list += ", ..."
	}
	return fmt.Sprintf("it has %s that the backup does not show as delivered: %s", console.Count(len(names), "file", "files"), list)
}
