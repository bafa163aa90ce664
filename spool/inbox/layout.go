package inbox

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// layout decides which names an inbox accepts, and at which path a file belongs. It is safe for concurrent use.
//
// With Config.BySender, the sender's directory is part of a row's published name, but not of its name.
// A retry therefore matches its row even if the setting or the sender's name has changed meanwhile.
type layout struct {
	cfg  *Config
	dirs *dirs
}

// pathOf returns the path that an arrival gets if that path is free.
func (l layout) pathOf(a spool.Arrival) string {
	if !l.cfg.BySender {
		return a.Name
	}
	return l.senderDir(a.From) + "/" + a.Name
}

// senderDir returns the directory of a sender. It encodes a name that is valid, but that Windows cannot store.
func (l layout) senderDir(from string) string {
	if l.dirs.hasWindowsNames && spool.CheckName(from) == nil && spool.CheckWindowsPath(from) != nil {
		return "_hex-" + hex.EncodeToString([]byte(from))
	}
	return cmp.Or(from, spool.UnknownSender)
}

// modeOf returns the mode of a published file. The sender decides only whether its readers may execute it.
func (l layout) modeOf(a spool.Arrival) fs.FileMode {
	if !a.Executable || l.dirs.hasWindowsNames {
		return l.cfg.FileMode
	}
	readers := l.cfg.FileMode & 0o444
	return l.cfg.FileMode | readers>>2
}

// checkName rejects an arrival whose name the layout does not allow. It does not access the disk.
func (l layout) checkName(a spool.Arrival) error {
	check := spool.CheckName
	if l.cfg.Subdirectories {
		check = l.checkPath
	}
	// Behind an invisible character, a reserved name is not hidden. So this concerns an inbox without Tree too.
	if err := cmp.Or(check(a.Name), spool.CheckUnreserved(a.Name), l.checkKind(a)); err != nil {
		return err
	}
	if err := l.checkSenderPath(a); err != nil {
		return err
	}
	if most := spool.MaxNameBytes - spool.NumberBytes; l.cfg.Numbered && len(a.Name) > most {
		return fmt.Errorf("%w: longer than %d bytes, the limit of a numbered inbox", spool.ErrName, most)
	}
	return nil
}

// checkPath applies the inbox's rule for paths.
func (l layout) checkPath(path string) error {
	if l.cfg.Tree {
		return spool.CheckTreePath(path)
	}
	return spool.CheckPath(path)
}

// checkKind rejects an executable file unless the inbox accepts a tree, and a directory with content.
func (l layout) checkKind(a spool.Arrival) error {
	switch {
	case a.Executable && !l.cfg.Tree:
		return fmt.Errorf("%w: only an inbox with `tree` accepts an executable file", spool.ErrName)
	case spool.IsDirectory(a.Name) && a.Size != 0:
		return fmt.Errorf("%w: ends with a slash, but a directory must have the size 0", spool.ErrName)
	}
	return nil
}

// checkSenderPath rejects an arrival whose name does not fit below the directory of its sender.
func (l layout) checkSenderPath(a spool.Arrival) error {
	if !l.cfg.BySender {
		return nil
	}
	const format = "%w, including the directory that `by_sender` adds"
	if err := spool.CheckName(l.senderDir(a.From)); err != nil {
		return fmt.Errorf(format, err)
	}
	if err := l.checkPath(l.pathOf(a)); err != nil {
		return fmt.Errorf(format, err)
	}
	return nil
}

// checkWindowsPath rejects a path that an inbox on Windows or FAT cannot store, or that would lead to an entry with
// another name. The second rule also applies to any other file system that ignores case. Errors: ErrName, ErrIO.
//
// An inbox that keeps existing files handles a name that differs only in case like any other conflict. It rejects only
// the short name of a directory, such as RELAY~1 for .relay. An inbox that replaces files needs the exact spelling, or
// one file would overwrite another.
func (l layout) checkWindowsPath(wanted string) error {
	wanted = strings.TrimSuffix(wanted, "/")
	if !l.dirs.hasWindowsNames {
		return l.checkSpelling(wanted)
	}
	system, relation := "Windows", ""
	if on := l.dirs.fileSystem; on.Kind == disk.FAT {
		system = on.Name
		relation = "; that rule applies because the inbox is on " + on.Name
	}
	if err := spool.CheckWindowsPath(wanted); err != nil {
		return fmt.Errorf("%w%s", err, relation)
	}
	replaces := l.cfg.isMirror()
	if !replaces {
		wanted = path.Dir(wanted)
	}
	if wanted == "." {
		return nil
	}
	listed, err := l.dirs.root.ListedPath(wanted)
	switch {
	case err != nil:
		return l.dirs.nameError(err)
	case !strings.EqualFold(listed, wanted):
		return fmt.Errorf("%w: %s uses it as the short name of another file or directory in the inbox", spool.ErrName, system)
	case replaces && listed != wanted:
		return twinError(system)
	}
	return nil
}

// checkSpelling is checkWindowsPath for a file system that stores every name and has no short names.
func (l layout) checkSpelling(wanted string) error {
	if !l.cfg.isMirror() {
		return nil
	}
	listed, err := l.dirs.root.ListedPath(wanted)
	switch {
	case err != nil:
		return l.dirs.nameError(err)
	case listed == wanted:
		return nil
	case strings.EqualFold(listed, wanted):
		return twinError("the inbox's file system")
	}
	return fmt.Errorf("%w: the inbox's file system treats it as another spelling of a file or directory in the inbox", spool.ErrName)
}

func twinError(system string) error {
	return fmt.Errorf("%w: it differs only in case from a file or directory in the inbox, and %s ignores case", spool.ErrName, system)
}

// trackingFlag is the flag file in .relay of an inbox that acknowledges processed files. Package each reads it.
const trackingFlag = "acknowledge-processed"

// writeFlagFiles creates or removes the flag files from which a consumer learns how the inbox names and
// tracks its files. Every start repeats this, so the change need not be durable.
func (l layout) writeFlagFiles() error {
	return errors.Join(
		setFlagFile(l.dirs.relay, spool.NumberedFlag, l.cfg.Numbered),
		setFlagFile(l.dirs.relay, spool.BySenderFlag, l.cfg.BySender),
		setFlagFile(l.dirs.relay, spool.SubdirectoriesFlag, l.cfg.Subdirectories),
		setFlagFile(l.dirs.relay, spool.TreeFlag, l.cfg.Tree),
		setFlagFile(l.dirs.relay, trackingFlag, l.cfg.AcknowledgeProcessed),
	)
}

func setFlagFile(relay disk.Dir, name string, wanted bool) error {
	_, err := relay.Stat(name)
	switch {
	case err == nil && !wanted:
		return relay.Remove(name)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case wanted:
		return disk.CreateFile(relay, name, nil, 0o644)
	}
	return nil
}

// path returns the path that the row's item gets if that path is free. It depends only on stored fields,
// so recovery keeps a file in the directory of its sender.
func (r row) path() string {
	if strings.Count(r.publishedAs, "/") <= strings.Count(r.name, "/") {
		return r.name
	}
	dir, _, _ := strings.Cut(r.publishedAs, "/")
	return dir + "/" + r.name
}
