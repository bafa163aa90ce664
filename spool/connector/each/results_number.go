package each

import (
	"errors"
	"path"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The results of a moved file are messages, so a name that is in use gets a number. Several results may refer to each other.
// They therefore keep their names, and get a numbered directory together, as in an inbox. That happens before the commit
// point, so recovery needs no record of it. In the outbox of a node, the next inbox decides instead.

// survey describes the collected results.
type survey struct {
	shared   string // the deepest directory that has all results; "" or ends with a slash
	hasTaken bool   // the name of a result is in use
	// The maxima of the results' paths in the outbox.
	depth, bytes int
}

func (r *results) survey() (s survey, err error) {
	isFirst := true
	err = r.walk(resultVisitor{file: func(_ disk.Dir, _, result string) error {
		if isFirst {
			s.shared, _ = path.Split(result)
			isFirst = false
		}
		for !strings.HasPrefix(result, s.shared) {
			s.shared, _ = path.Split(strings.TrimSuffix(s.shared, "/"))
		}
		target := r.targetOf(result)
		s.depth = max(s.depth, spool.Depth(target))
		s.bytes = max(s.bytes, len(target))
		_, err := r.output.outbox.Root.Stat(target)
		s.hasTaken = s.hasTaken || err == nil || errors.Is(err, spool.ErrUnsafe)
		return nil
	}})
	return s, err
}

// numberTogether moves the collected results into a numbered directory if the name of any of them is in use. That is the
// directory that the command has made for them, or else one with the input's name.
func (r *results) numberTogether() error {
	s, err := r.survey()
	if err != nil || !s.hasTaken {
		return err
	}
	dir := strings.TrimSuffix(s.shared, "/")
	if dir == "" {
		dir = r.baseName()
	}
	numbered := r.freeName(dir)
	if s.depth >= spool.MaxDepth || s.bytes+len(numbered)+1 > spool.MaxPathBytes { // each result gets its own number
		return nil
	}
	r.output.published.renamed = r.targetOf(numbered)
	stage := r.stage()
	names := r.output.names
	if s.shared != "" {
		return withTreeDir(stage, path.Join(names.part, path.Dir(dir)), func(parent disk.Dir) error {
			return parent.Rename(path.Base(dir), parent, path.Base(numbered))
		})
	}
	if err := stage.Rename(names.part, stage, names.job); err != nil { // recovery treats both names alike
		return err
	}
	part, err := stage.Sub(names.part, true)
	if err != nil {
		return err
	}
	return errors.Join(stage.Rename(names.job, part, numbered), part.Close())
}

// freeName returns the first numbered form of a path among the results that the outbox lacks.
func (r *results) freeName(result string) string {
	for n := 2; ; n++ {
		numbered := spool.SuffixedName(result, strconv.Itoa(n))
		if _, err := r.output.outbox.Root.Stat(r.targetOf(numbered)); err != nil {
			return numbered
		}
	}
}

func withTreeDir(root disk.Dir, name string, do func(disk.Dir) error) error {
	dir, err := disk.NewTree(root).OpenDir(name)
	if err != nil {
		return err
	}
	return errors.Join(do(dir), dir.Close())
}
