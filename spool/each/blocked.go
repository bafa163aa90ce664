package each

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// OrderStatus describes the files that an ordered runner leaves in the inbox.
type OrderStatus struct {
	Retrying BlockedKeys `json:"retrying,omitzero"` // behind a file in backoff
	Dead     BlockedKeys `json:"dead,omitzero"`     // behind a dead letter
	Skipped  Skipped     `json:"skipped,omitzero"`
}

// BlockedKeys summarizes the ordering keys that have files waiting behind a failed file.
type BlockedKeys struct {
	Keys  int    `json:"keys"`
	Files int    `json:"files"` // the waiting files, without the failed ones
	Front string `json:"front"` // the failed file with the lowest number
	Key   string `json:"key"`   // the ordering key of Front
}

func (b *BlockedKeys) add(front numberedFile, files int) {
	if b.Keys == 0 || front.name < b.Front {
		b.Front, b.Key = front.name, front.key
	}
	b.Keys++
	b.Files += files
}

// Skipped summarizes the entries of the inbox that are not numbered files.
type Skipped struct {
	Entries int    `json:"entries"`
	Example string `json:"example"`
}

func (s *Skipped) add(name string) {
	if s.Entries++; s.Entries == 1 || name < s.Example {
		s.Example = name
	}
}

// publishOrderStatus writes the file blocked after a change, and reports new skipped entries.
func (r *runner) publishOrderStatus() {
	s := r.ordered.status()
	if s.Skipped.Entries > 0 {
		r.reportOnce(fmt.Sprintf("skipping entries that are not numbered files (example: %q); move them out of the inbox, "+
			"or process them without --ordered", s.Skipped.Example), "not numbered")
	}
	if r.published != nil && *r.published == s {
		return
	}
	if err := sidecar.WriteReport(r.store.each, blockedFile, s); err != nil {
		r.reportOnce("cannot report the blocked keys to the node: "+err.Error(), blockedFile)
		return
	}
	r.published = &s
}

// orderMagic starts the file ordered. The pattern of Config.Key follows it.
const orderMagic = "bucket-relay each ordered 1\n"

// readOrder reports whether the last runner was ordered, and returns its Config.Key.
func readOrder(each disk.Dir) (ordered bool, pattern string, err error) {
	text, err := disk.ReadSmall(each, orderedFile, 1<<20)
	if errors.Is(err, fs.ErrNotExist) {
		return false, "", nil
	}
	pattern, ordered = strings.CutPrefix(string(text), orderMagic)
	if err == nil && !ordered {
		err = fmt.Errorf("%s/%s has a format that this version of bucket-relay does not support: %.60q", each.Path(), orderedFile, text)
	}
	return ordered, pattern, err
}

// recordOrder durably records whether this runner is ordered, and erases the last runner's status.
func (s *store) recordOrder(cfg Config) error {
	was, pattern, err := readOrder(s.each)
	if err = errors.Join(err, disk.RemoveIfExists(s.each, blockedFile)); err != nil || was == cfg.Ordered && pattern == cfg.Key {
		return err
	}
	if cfg.Ordered {
		return disk.ReplaceFile(s.each, orderedFile, []byte(orderMagic+cfg.Key), 0o640)
	}
	return errors.Join(s.each.Remove(orderedFile), s.each.Sync())
}

// Front is a failed file that blocks the later files with its ordering key.
type Front struct {
	Name   string // with its number; "" if there is no such file
	IsDead bool   // it is a dead letter; otherwise it waits for a retry
}

// Fronts returns a function that finds the failed file in front of a file in the inbox. It
// reflects the journal at the time of the call, and finds nothing unless the last runner was ordered.
func Fronts(ctx context.Context, inbox string) (find func(name string) Front, err error) {
	var pattern *regexp.Regexp
	h := newHolds()
	find = func(name string) Front {
		if f, ok := parseNumbered(name, pattern); ok {
			if first, isDead := h.first(f.key); first.number < f.number {
				return Front{first.name, isDead}
			}
		}
		return Front{}
	}
	d, err := DeadLetters{Inbox: inbox}.open()
	if errors.Is(err, fs.ErrNotExist) {
		return find, nil
	}
	if err != nil {
		return find, err
	}
	ordered, text, err := readOrder(d.each)
	if err == nil && ordered {
		if pattern, err = regexp.Compile(text); err == nil { // an empty pattern gives all files one key
			err = errors.Join(eachLaterFile(d.each, pattern, h.addLater), eachDeadFile(ctx, inbox, pattern, h.addDead))
		}
	}
	return find, errors.Join(err, d.close())
}
