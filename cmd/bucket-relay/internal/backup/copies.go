package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// maxRecordBytes limits the records of copied directories, so that a large tree cannot prevent a backup.
const maxRecordBytes = maxBytes / 2

// addCopies adds the records of the copied directories, but no queued copies. It returns the directories whose record is too large.
func (c collector) addCopies(cfg config.Config) (omitted []string, _ error) {
	c.skip[filepath.Join(cfg.DataDir, config.CopiesDir)] = true
	left := int64(maxRecordBytes)
	for _, u := range cfg.Uploaders {
		if u.Copy == "" {
			continue
		}
		// The directory is the producer's, so a restore only creates it if it is missing.
		if err := c.add(u.Copy, KindParent); err != nil {
			return nil, fmt.Errorf("%w; mount or restore the copied directory, or close it", err)
		}
		// This flag file makes a member wait if it is restored without the record.
		if needsLogFlag := filepath.Join(u.Spool, copydir.NeedsLogPath); exists(needsLogFlag) {
			if err := c.add(needsLogFlag, KindFile); err != nil {
				return nil, err
			}
		}
		record := filepath.Join(u.Spool, copydir.LogPath)
		switch info, err := safepath.Stat(record); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, err
		case info.Size() > left:
			omitted = append(omitted, u.Copy)
		default:
			left -= info.Size()
			if err := c.add(record, KindFile); err != nil {
				return nil, err
			}
		}
	}
	return omitted, nil
}
