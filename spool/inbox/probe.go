package inbox

import (
	"errors"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Probe runs the tests with which [Open] rejects a directory, and returns the same errors. root is the open directory
// cfg.Dir. Probe takes no lock and leaves nothing behind, so a node may have the inbox open. It does not read the ledger.
func Probe(root disk.Dir, cfg Config) error {
	cfg = cfg.withDefaults()
	gid, err := checkPlace(cfg)
	if err != nil {
		return err
	}
	on, err := root.FileSystem()
	if err != nil {
		return err
	}
	return disk.WithScratch(root, relayDir, func(relay, scratch disk.Dir) error {
		if err := checkNotWorldWritable(relay, on); err != nil {
			return err
		}
		d := &dirs{root: disk.NewTree(root), relay: relay, stage: scratch}
		if err := d.checkSameFileSystem(); err != nil {
			return err
		}
		if _, err := d.probe(cfg.FileMode, gid); err != nil {
			return err
		}
		return d.checkExistingDirs()
	})
}

// checkPlace runs the tests that need no open directory. It returns the group of published files, or -1.
func checkPlace(cfg Config) (gid int, err error) {
	gid, err = lookupGroup(cfg.Group)
	if err != nil {
		return gid, err
	}
	if err := CheckFileSystem(cfg.Dir); err != nil {
		return gid, err
	}
	if !cfg.AcknowledgeProcessed {
		return gid, nil
	}
	return gid, CheckTags(cfg.Dir)
}

// checkExistingDirs tests that the directories of an earlier Open are not links, and that stage/ is not another mount.
func (d *dirs) checkExistingDirs() error {
	for _, name := range []string{stageDir, deadDir} {
		sub, err := d.relay.Sub(name, false)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if name == stageDir {
			existing := &dirs{root: d.root, stage: sub}
			err = existing.checkSameFileSystem()
		}
		if err := errors.Join(err, sub.Close()); err != nil {
			return err
		}
	}
	return nil
}
