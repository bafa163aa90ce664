package inbox

import (
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// placement maps the paths of a run's results to their paths in the inbox. The zero value keeps them.
type placement struct {
	// To replaces the prefix From.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// Suffix is added to each name, in an inbox without subdirectories.
	Suffix string `json:"suffix,omitempty"`
	// Number is the number of the first result in a numbered inbox.
	Number uint64 `json:"number,omitempty"`
}

// pathOf returns the path of a result, given how many results precede it. It returns "" if the placement does not apply.
func (p placement) pathOf(name string, index int) string {
	switch {
	case p.Number != 0:
		return spool.NumberedName(p.Number+uint64(index), name)
	case p.Suffix != "":
		return spool.SuffixedName(name, p.Suffix)
	case !strings.HasPrefix(name, p.From):
		return ""
	}
	return p.To + name[len(p.From):]
}

// place chooses the placement of a complete run. It returns the errors of [nameClaims.claim]. The caller holds workMu.
func (c *nameClaims) place(last row) error {
	in := c.runs.in
	if in.cfg.Numbered {
		first, err := in.numbers.reserve(c.Run.Results)
		c.Place = placement{Number: first}
		return err
	}
	if err := c.checkTwins(last); err != nil {
		return err
	}
	taken := c.try(placement{}, last)
	if mayRename := c.isMessage() || errors.Is(taken, errVariant); !mayRename || !errors.Is(taken, spool.ErrResultName) {
		return taken
	}
	input, _, err := c.runs.inputOf(c.Run.Owner())
	if err != nil {
		return err
	}
	if input.Place != (placement{}) { // the earlier version is there
		if err := c.try(input.Place, last); !errors.Is(err, spool.ErrResultName) {
			return err
		}
	}
	names := newRenamer(in)
	for range maxAlternatives {
		next, err := c.nextPlacement(names, last)
		if err != nil {
			return in.obstacles.explain(last.publishedAs, err)
		}
		if err := c.try(next, last); !errors.Is(err, spool.ErrResultName) {
			return err
		}
	}
	return taken
}

// try gives the run a placement, and checks that each result can have its path.
func (c *nameClaims) try(p placement, last row) error {
	in := c.runs.in
	c.Place = p
	checkedDir := "."
	return c.eachResult(last, func(r row) error {
		name := p.pathOf(r.publishedAs, 0)
		if name != r.publishedAs && (name == "" || in.layout.checkPath(name) != nil) {
			return takenError(c.Run, r.publishedAs, "its name is in use, and it cannot get a number", remedyMove)
		}
		claimed, err := c.claim(name, r.digest)
		if isChecked := c.Run.Results == 1 || path.Dir(name) == checkedDir; err != nil || isChecked || claimed.obstacle != "" {
			return err
		}
		checkedDir = path.Dir(name)
		if seen, _ := in.dirs.inspect(name); seen.isVisible {
			return in.obstacles.reject(name, seen)
		}
		return nil
	})
}

// nextPlacement returns a numbered placement that names has not returned before. Several results stay together, because
// they may refer to each other.
func (c *nameClaims) nextPlacement(names *renamer, last row) (placement, error) {
	if c.Run.Results == 1 {
		names.checkFirst = true
		wanted := last.publishedAs
		err := names.assignFreeName(&last)
		return placement{From: wanted, To: last.publishedAs}, err
	}
	if !c.runs.in.cfg.Subdirectories {
		number, err := names.freeNumber(last.publishedAs)
		p := placement{Suffix: strconv.Itoa(number)}
		names.chosen[p.pathOf(last.publishedAs, 0)] = true
		return p, err
	}
	shared, err := c.sharedDir(last)
	if err != nil {
		return placement{}, err
	}
	job := path.Base(c.Run.JobPath())
	dir := shared + strings.TrimSuffix(job, path.Ext(job))
	ownDepth := strings.Count(shared, "/") - (strings.Count(last.publishedAs, "/") - strings.Count(last.name, "/"))
	if ownDepth > strings.Count(c.Run.JobPath(), "/") { // the command has made the directory
		dir = strings.TrimSuffix(shared, "/")
	}
	if dir, err = names.usablePath(dir); err != nil {
		return placement{}, err
	}
	dir, err = names.numberedName(dir)
	names.chosen[dir] = true
	return placement{From: shared, To: dir + "/"}, err
}

// sharedDir returns the deepest directory that has all results. It is "" or ends with a slash.
func (c *nameClaims) sharedDir(last row) (string, error) {
	shared, _ := path.Split(last.publishedAs)
	err := c.eachResult(last, func(r row) error {
		for !strings.HasPrefix(r.publishedAs, shared) {
			shared, _ = path.Split(strings.TrimSuffix(shared, "/"))
		}
		return nil
	})
	return shared, err
}

func (rs *runStore) ignoresCase() bool {
	root := rs.in.dirs.root
	return root.IgnoresCase || disk.HasWindowsNames(root)
}

// checkTwins rejects a run in which two paths differ only in case, if the inbox ignores case.
func (c *nameClaims) checkTwins(last row) error {
	if !c.runs.ignoresCase() || c.Run.Results == 1 {
		return nil
	}
	spellings := map[string]string{}
	return c.eachResult(last, func(r row) error {
		for name := r.publishedAs; name != "."; name = path.Dir(name) {
			folded := strings.ToLower(name)
			if other, isSeen := spellings[folded]; isSeen && other != name {
				cause := fmt.Sprintf("%q differs only in case from %q, and the inbox's file system ignores case", name, other)
				return takenError(c.Run, r.publishedAs, cause, "make the command choose other names, then retry the job")
			}
			spellings[folded] = name
		}
		return nil
	})
}
