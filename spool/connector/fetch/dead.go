package fetch

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// deadCause says why a download is a dead letter. It is part of the file's name.
type deadCause string

const (
	doubtful    deadCause = "doubtful"
	vanished    deadCause = "vanished"
	interrupted deadCause = "interrupted"
	rejected    deadCause = "rejected"
)

var deadReasons = map[deadCause]string{
	doubtful:    "the file was read to its end, but the server's responses show that the content may be incomplete or another version",
	vanished:    "the download was interrupted, and the file has vanished from the server",
	interrupted: "the download was interrupted before it was verified, and cannot be repeated",
	rejected:    "the download is complete, but the outbox's file system does not accept its name",
}

// deadFile is a download that waits for an operator. One rename creates it, so that needs no free space.
type deadFile struct {
	id    string // see stagedID
	cause deadCause
	at    int64 // Unix time in µs
}

func (f deadFile) name() string { return fmt.Sprintf("%s.%s.%d", f.id, f.cause, f.at) }

func parseDeadName(name string) (f deadFile, ok bool) {
	id, rest, _ := strings.Cut(name, ".")
	cause, number, _ := strings.Cut(rest, ".")
	at, _ := strconv.ParseInt(number, 10, 64) // the comparison of the names rejects other endings
	f = deadFile{id, deadCause(cause), at}
	return f, len(id) == idLength && deadReasons[f.cause] != "" && at > 0 && f.name() == name
}

func compareDead(a, b deadFile) int {
	return cmp.Or(cmp.Compare(a.at, b.at), strings.Compare(a.id, b.id))
}

// makeDead renames a staged file to a dead letter. The caller must sync the directory.
func makeDead(dir disk.Dir, file stagedFile, cause deadCause) (deadFile, error) {
	for dead := (deadFile{file.id, cause, max(time.Now().UnixMicro(), 1)}); ; dead.at++ {
		if err := dir.RenameNew(file.name(), dir, dead.name()); !errors.Is(err, fs.ErrExist) {
			return dead, err
		}
	}
}

// DeadLetter is a download that may be wrong, and may be the only copy of a remote file.
type DeadLetter struct {
	ID     spool.ID
	Name   string // the name that it gets in the outbox
	Source string // see remote.Source.Location; "" if it was not recorded
	Size   int64  // of the downloaded content
	Code   string // fetch-doubtful, fetch-vanished, fetch-interrupted or fetch-rejected
	Reason string
	Remedy message.Text
	At     time.Time
	Path   string // of the downloaded content

	file   deadFile
	isLost bool // there is no content to publish
}

// describe returns the dead letter in a source's directory, whose content has the given size.
func (f deadFile) describe(dir disk.Dir, e manifestEntry, size int64) DeadLetter {
	d := DeadLetter{
		Name:   e.Name,
		Source: e.source,
		Size:   size,
		Code:   "fetch-" + string(f.cause),
		At:     time.UnixMicro(f.at).UTC(),
		Path:   filepath.Join(dir.Path(), f.name()),
		file:   f,
		isLost: size == 0 && (f.cause == vanished || f.cause == interrupted),
	}
	_, _ = hex.Decode(d.ID.Spool[:], []byte(shortHash(filepath.Base(dir.Path())))) // it is hexadecimal
	d.ID.Epoch, _ = strconv.ParseUint(shortHash(f.name())[:16], 16, 64)
	d.ID.Seq = uint64(f.at)
	d.Reason = fmt.Sprintf("%s; it has %d of the %d bytes that %s has listed", deadReasons[f.cause], size, e.Size, e.source)
	if spool.CheckPath(e.Name) != nil {
		d.Name = "unknown-" + f.id
		d.Reason = deadReasons[f.cause] + "; its name was not recorded"
	}
	id := message.Word(d.ID.String())
	d.Remedy = message.Format("check %s on %s, and ask the partner to send the file again if it is incomplete; %s publishes it as it is",
		message.Path(d.Path), message.ThisNode(), message.Run("dead retry", id))
	if d.isLost {
		d.Remedy = message.Of("ask the partner to send the file again")
	}
	d.Remedy = message.Format("%s, and %s deletes the dead letter", d.Remedy, message.Run("dead rm", id).With("--yes"))
	return d
}

// reportDead reports a new dead letter. detail is the error of the download, or nil.
func (f *fetcher) reportDead(file deadFile, e manifestEntry, size int64, detail error) {
	d := file.describe(f.store.Stage, e, size)
	if detail != nil {
		d.Reason += " (" + detail.Error() + ")"
	}
	result := resultOf(e.Version, Dead)
	result.Name = d.Name
	result.Size = size
	result.ID = d.ID.String()
	result.Why = "kept as a dead letter: " + d.Reason + "; " + d.Remedy.String()
	f.summary.Dead++
	f.summary.DeadLetters++
	f.cfg.Report(result)
}

// DeadLetters is the dead letters of all fetchers of an outbox, including retired ones. Its methods need no lock,
// and may run beside a fetcher. They continue after an error.
type DeadLetters struct {
	Outbox string // its path
}

// Count returns the number of dead letters. It reads only names.
func (l DeadLetters) Count() (n int, err error) {
	err = eachSource(l.Outbox, func(dir disk.Dir) error {
		return disk.Each(dir, func(e disk.Entry) error {
			if _, ok := parseDeadName(e.Name); ok {
				n++
			}
			return nil
		})
	})
	return n, err
}

// Each visits the dead letters. The letters of one source are in the order in which they arose.
func (l DeadLetters) Each(ctx context.Context, visit func(DeadLetter) error) error {
	return eachSource(l.Outbox, func(dir disk.Dir) error {
		letters, err := readDeadLetters(dir)
		if err != nil {
			return err
		}
		for _, d := range letters {
			if err := cmp.Or(ctx.Err(), visit(d)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Retry durably publishes the content of the matching dead letters in the outbox, as it is. It fails for a
// dead letter of which nothing was downloaded.
func (l DeadLetters) Retry(ctx context.Context, match func(DeadLetter) bool) error {
	dir, err := disk.Open(l.Outbox)
	if err != nil {
		return err
	}
	root := disk.NewTree(dir)
	defer func() { _ = root.Close() }() // it has been synced
	return l.change(ctx, match, func(stage disk.Dir, d DeadLetter) error {
		if d.isLost {
			return fmt.Errorf("nothing of %q was downloaded: %s", d.Name, d.Remedy)
		}
		if _, err := connector.MoveFree(stage, d.file.name(), root, d.Name, nil); err != nil {
			return err
		}
		return root.Sync()
	})
}

// Remove durably deletes the matching dead letters.
func (l DeadLetters) Remove(ctx context.Context, match func(DeadLetter) bool) error {
	return l.change(ctx, match, func(stage disk.Dir, d DeadLetter) error { return stage.Remove(d.file.name()) })
}

func (l DeadLetters) change(ctx context.Context, match func(DeadLetter) bool, apply func(disk.Dir, DeadLetter) error) error {
	return eachSource(l.Outbox, func(dir disk.Dir) error {
		letters, err := readDeadLetters(dir)
		if len(letters) == 0 {
			return err
		}
		for _, d := range letters {
			if ctx.Err() != nil || !match(d) {
				continue
			}
			if applyErr := apply(dir, d); !errors.Is(applyErr, fs.ErrNotExist) { // another caller was faster
				err = cmp.Or(err, applyErr)
			}
		}
		return cmp.Or(dir.Sync(), ctx.Err(), err)
	})
}

func readDeadLetters(dir disk.Dir) (letters []DeadLetter, _ error) {
	s, err := readStage(dir)
	if err != nil {
		return nil, err
	}
	for _, file := range s.dead {
		st, err := dir.Stat(file.name())
		if err == nil {
			letters = append(letters, file.describe(dir, s.manifests.entries[file.id], st.Size))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return letters, nil
}
