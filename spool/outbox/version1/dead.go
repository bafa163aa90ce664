package version1

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// ErrReason is returned when the reason file of a dead letter is missing or damaged. It is then
// unknown which collectors already have the file.
var ErrReason = errors.New("the reason file is missing or damaged")

const (
	reasonSuffix = ".json"
	retryPrefix  = ".retry."
)

// Header holds the first fields of a reason file. The reason follows in the same JSON object.
type Header struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	Name   string `json:"name"`
}

// ReasonName returns the name of a dead letter's reason file.
func ReasonName(file string) string { return file + reasonSuffix }

// ReadReason decodes the JSON reason of a dead letter into r. Errors wrap ErrReason.
func ReadReason(dead disk.Dir, file string, r any) error {
	text, err := disk.ReadSmall(dead, ReasonName(file), 1<<20)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrReason, err)
	}
	var h Header
	if err := errors.Join(json.Unmarshal(text, &h), json.Unmarshal(text, r)); err != nil {
		return fmt.Errorf("%w: %w", ErrReason, err)
	}
	id, err := spool.ParseID(h.ID)
	if err != nil || h.Format != 1 || id.FileName(h.Name) != file {
		return fmt.Errorf("%w: it describes a different file or has an unknown format", ErrReason)
	}
	return nil
}

// IsReason distinguishes a reason file from a dead letter whose own name ends in .json. Each id has
// one dead letter. If the name without the suffix exists, name is its reason. If the name with a
// second suffix exists, name is the dead letter. Otherwise the content decides.
func IsReason(dead disk.Dir, name string) bool {
	file, isJSON := strings.CutSuffix(name, reasonSuffix)
	if !isJSON {
		return false
	}
	if _, err := dead.Stat(file); err == nil {
		return true
	}
	if _, err := dead.Stat(ReasonName(name)); err == nil {
		return false
	}
	return ReadReason(dead, file, new(struct{})) == nil
}

// DropOrphan removes a reason file that has no dead letter. A crash leaves such a file before a
// dead letter is created or after it is removed.
func DropOrphan(dead disk.Dir, name string) error {
	if _, err := dead.Stat(strings.TrimSuffix(name, reasonSuffix)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return disk.RemoveIfExists(dead, name)
}

// retry is the record that version 1 wrote before the first claim of a retry. Each claim is a hard
// link to the dead letter, except the last, which renames the dead letter itself.
type retry struct {
	Format int          `json:"format"`
	Dead   string       `json:"dead"` // the dead letter
	Name   string       `json:"name"`
	Claims []retryClaim `json:"claims"`
}

type retryClaim struct {
	ID        string `json:"id"`
	Collector string `json:"collector,omitempty"`
}

// finishRetries completes the retries that a crash interrupted.
func finishRetries(dead, claimed disk.Dir) error {
	var names []string
	err := disk.Each(dead, func(e disk.Entry) error {
		if strings.HasPrefix(e.Name, retryPrefix) {
			names = append(names, e.Name)
		}
		return nil
	})
	for _, name := range names {
		err = errors.Join(err, finishRetry(dead, claimed, name))
	}
	return err
}

func finishRetry(dead, claimed disk.Dir, name string) error {
	text, err := disk.ReadSmall(dead, name, 1<<20)
	if err != nil {
		return err
	}
	var r retry
	if err := json.Unmarshal(text, &r); err != nil || r.Format != 1 || retryPrefix+r.Dead != name {
		return fmt.Errorf("%s is not a valid retry record of outbox format version 1", name)
	}
	_, err = dead.Stat(r.Dead)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil { // otherwise the last claim was made and may already be settled
		for i, c := range r.Claims {
			if err := r.claim(dead, claimed, c, i == len(r.Claims)-1); err != nil {
				return fmt.Errorf("resume an interrupted retry: %w", err)
			}
		}
	}
	return errors.Join(disk.RemoveIfExists(dead, ReasonName(r.Dead)), disk.RemoveIfExists(dead, name), dead.Sync())
}

func (r retry) claim(dead, claimed disk.Dir, c retryClaim, last bool) error {
	id, err := spool.ParseID(c.ID)
	if err != nil {
		return err
	}
	to := claimed
	if c.Collector != "" {
		if to, err = claimed.Sub("@"+c.Collector, true); err != nil {
			return err
		}
		defer func() { _ = to.Close() }()
		if err := claimed.Sync(); err != nil { // otherwise a power cut could lose the directory and the file
			return err
		}
	}
	at := id.FileName(r.Name)
	if _, err := to.Stat(at); err == nil {
		return nil
	}
	if last {
		err = dead.Rename(r.Dead, to, at)
	} else {
		err = dead.Link(r.Dead, to, at)
	}
	return errors.Join(err, to.Sync())
}
