package setup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// CopiedDir resolves a directory of this machine that the node will only read. It must exist.
func CopiedDir(dir string) (string, error) {
	dir, err := expandAndResolve(dir)
	if err != nil {
		return dir, err
	}
	if !exists(dir) {
		return dir, fmt.Errorf("%s does not exist; mount it, or correct the path", dir)
	}
	return dir, nil
}

// copyEntry returns the settings of a new copied directory. The options follow the first two settings.
func copyEntry(s Spool, subdirectories bool) []edit.Setting {
	entry := outboxEntry(s, "", subdirectories)
	entry[0].Name = "copy"
	return entry
}

// needsRecord is the last setting of a new copied directory. The record lists the files that the node has sent or
// skipped. With this setting, a node that lacks the record waits for the operator instead of sending all files again.
// [Change.Apply] writes the first record.
func needsRecord() edit.Setting { return setting("needs_record", "true") }

// sendExisting is the setting for the operator's answer that a new site sends the files that are already there. The
// answer is kept in the configuration, because the data directory may be replaced before the first start.
func sendExisting() edit.Setting { return setting("send_existing", "true") }

// copyEntry returns all settings of a planned copied directory.
func (p Plan) copyEntry(s Spool) []edit.Setting {
	entry := withOptions(copyEntry(s, p.Subdirectories), config.OutboxSchema(), p.Local.Copy.of(s))
	if !p.KnowsDataDir() { // the node would not find the record
		return entry
	}
	if !p.IsMember() && !slices.Contains(p.Skipped, s.Path) {
		entry = append(entry, sendExisting())
	}
	return append(entry, needsRecord())
}

// withoutRecordSettings removes sendExisting and needsRecord from the text of a configuration. Version 0.7.0 wrote
// neither, and [Plan.hasWritten] must recognize its files too.
func withoutRecordSettings(text string) string {
	for _, s := range []edit.Setting{sendExisting(), needsRecord()} {
		text = strings.ReplaceAll(text, "    "+s.String()+"\n", "")
	}
	return text
}

// addCopy adds a copied directory, or changes it. It changes no permissions there.
func (c *Change) addCopy(s Spool, a Addition) (err error) {
	listed := c.Next.ListedUploaders()
	index := slices.IndexFunc(listed, func(u config.Uploader) bool { return u.Copy != "" && isPath(u.Copy, s.Path) })
	old := config.Uploader{Copy: s.Path, Subdirectories: c.Next.Managed.Subdirectories || c.Token().Subdirectories}
	if index >= 0 {
		old = listed[index]
	}
	if others := old.Nexthop.Clusters(); len(others) > 0 && !slices.Contains(others, fsm.ClusterName(s.Cluster)) {
		return fmt.Errorf("%s is copied to the cluster %s; to copy its new files to %s instead, first run 'bucket-relay close' for it", old.Copy, others[0], s.Cluster)
	}
	o := Opened{Spool: Spool{s.Cluster, old.Copy}, IsNew: index < 0, IsCopied: true, HadSubdirectories: old.Subdirectories}
	o.Subdirectories = *cmp.Or(a.Subdirectories, &old.Subdirectories)
	o.GainsTree = !old.Tree && a.options[config.OptionTree] == "true"
	c.Outboxes = append(c.Outboxes, o)
	if o.IsNew {
		if err := c.convertOutbox(s); err != nil {
			return err
		}
		entry := withOptions(copyEntry(s, o.Subdirectories), config.OutboxSchema(), a.options)
		err = errors.Join(c.keepManagedOutbox(s.Cluster), c.draft.Append(uploaders, append(entry, needsRecord())...))
		c.recordEntry(s.Path, entry[2:]) // the options, without copy and nexthop
	} else if o.Subdirectories != o.HadSubdirectories {
		err = c.set(config.OutboxSchema(), index, old.Copy,
			[]edit.Setting{setting("subdirectories", strconv.FormatBool(o.Subdirectories))}, a.options)
	} else {
		err = c.setOptions(config.OutboxSchema(), index, old.Copy, a.options)
	}
	if err != nil {
		return err
	}
	if err := c.setStaging(index, old, a.Staging); err != nil {
		return err
	}
	return c.validate()
}

// ExistingFiles selects the present files of a copied directory by its options.
func (p Plan) ExistingFiles(s Spool) copydir.Existing {
	u := p.Local.Copy.Uploader(s, p.Subdirectories)
	u.Copy = s.Path
	return ExistingOf(config.Config{File: p.ConfigFile, DataDir: p.DataDir}, u)
}

// ExistingFiles selects the present files of a copied directory by its new settings.
func (c *Change) ExistingFiles(o Opened) copydir.Existing {
	for _, u := range c.Next.Uploaders {
		if u.Copy == o.Path {
			return ExistingOf(c.Next, u)
		}
	}
	return copydir.Existing{Dir: o.Path, Selection: config.Uploader{Copy: o.Path, Subdirectories: o.Subdirectories}.Selection()}
}

// ExistingOf selects the present files of a copied directory by its entry in a configuration.
func ExistingOf(c config.Config, u config.Uploader) copydir.Existing {
	return copydir.Existing{Dir: u.Copy, Selection: u.Selection(), Own: disk.NewOwn(c.OwnPaths())}
}
