package intake

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// draftTime is how long a closed file must be unchanged until it no longer counts as a draft.
	draftTime = time.Second
	// maxDrafts bounds guessCheck.drafts. A further file counts as finished.
	maxDrafts = 1024
	// maxSearched is the number of entries of a hidden directory after which it counts as having a finished file.
	maxSearched = 1024
)

var errTooManyEntries = errors.New("the directory has too many entries to search")

// hiddenMetadata matches the hidden entries in which a desktop or a NAS keeps its metadata and its recycle bin. Unlike a
// hiddenSystemEntry, they are sent with a tree.
var hiddenMetadata = regexp.MustCompile(`^\.(DS_Store|_.*|Apple(Double|DB|Desktop)|Spotlight-V100|DocumentRevisions-V100|` +
	`fseventsd|TemporaryItems|localized|Trash(es|-\d+)?|recycle|@__thumb|directory)$`)

// guessCheck reports to the checkpoints which entries are left out only by a guess of the relay, such as hidden files and
// links. That excludes the entries that the operator's patterns leave out, system entries, and drafts. A draft is a file
// that is open for writing, or changes while the check observes it.
type guessCheck struct {
	cfg         *Config
	dir         *disk.Tree
	checker     *checker
	checkpoints *checkpoints
	drafts      map[string]draft // by the name of the entry
}

// draft is a file that has changed within draftTime.
type draft struct {
	why  Reason
	name string // of the entry, or of a file in it
	stat disk.Stat
	due  time.Time
}

// check is called for each entry that is left out. It reads the disk only if a checkpoint awaits the entry.
func (g *guessCheck) check(name string, why Reason) {
	if _, isObserved := g.drafts[name]; isObserved || !g.checkpoints.awaits(name) {
		return
	}
	why = why.AsLeftOut()
	d, isGuess := g.examine(name, why)
	switch {
	case !isGuess:
		g.checkpoints.markDone(name)
	case d.due.After(time.Now()) && len(g.drafts) < maxDrafts:
		g.drafts[name] = d
	default:
		g.decide(name, d)
	}
}

// checkDue decides about the drafts whose time has passed.
func (g *guessCheck) checkDue() {
	for name, d := range g.drafts {
		if d.due.After(time.Now()) {
			continue
		}
		delete(g.drafts, name)
		switch st, err := g.dir.Stat(d.name); {
		case errors.Is(err, fs.ErrNotExist):
			g.checkpoints.markVanished(name)
		case err == nil && versionOf(st) != versionOf(d.stat):
			g.checkpoints.markDone(name)
		default:
			g.decide(name, d)
		}
	}
}

// next returns the time at which checkDue has work, or zero.
func (g *guessCheck) next() (at time.Time) {
	for _, d := range g.drafts {
		at = earlier(at, d.due)
	}
	return at
}

// decide ends the check of an entry that has not changed.
func (g *guessCheck) decide(name string, d draft) {
	if d.name != "" && g.hasWriter(d) {
		g.checkpoints.markDone(name)
		return
	}
	g.checkpoints.markGuessed(name, d.why)
}

// hasWriter opens no file on a share, where that could obstruct its writer.
func (g *guessCheck) hasWriter(d draft) bool {
	byEvents := g.checker.opens.state(d.name) // before the open below adds events of its own
	if !g.checker.volumeOf(d.name, d.stat).IsLocal() {
		return byEvents == writing
	}
	busy, err := IsOpenForWriting(g.dir, d.name)
	return busy || (err != nil && byEvents == writing)
}

// examine reports whether only a guess leaves out an entry. The result has a name if the entry may be a draft.
func (g *guessCheck) examine(name string, why Reason) (_ draft, isGuess bool) {
	switch why {
	case EmptyDir:
		return draft{why: why}, g.wantsEmptyDir(name)
	case Hidden, Link, Special, Temporary, WorkingFile:
	default:
		return draft{}, false
	}
	st, err := g.dir.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist), disk.IsOwn(err), !g.isWanted(name, st.Mode.IsDir()):
		return draft{}, false
	case st.Mode.IsDir():
		return g.examineDir(name, why)
	}
	return g.draftOf(name, st, why), true
}

// examineDir lets the oldest file stand for a hidden directory.
func (g *guessCheck) examineDir(dir string, why Reason) (oldest draft, isGuess bool) {
	left := maxSearched
	err := g.eachWanted(dir, &left, func(name string, st disk.Stat) {
		if d := g.draftOf(name, st, why); !isGuess || d.due.Before(oldest.due) {
			oldest = d
		}
		isGuess = true
	})
	if err != nil {
		return draft{why: why}, !errors.Is(err, fs.ErrNotExist)
	}
	if !isGuess {
		return draft{why: why}, g.wantsEmptyDir(dir)
	}
	return oldest, true
}

// eachWanted visits the entries below a directory that are no directories. It fails after left entries.
func (g *guessCheck) eachWanted(dir string, left *int, visit func(name string, st disk.Stat)) error {
	opened, err := g.dir.OpenDir(dir)
	if err != nil {
		return err
	}
	defer func() { _ = opened.Close() }() // it was only read
	return disk.Each(opened, func(e disk.Entry) error {
		*left--
		if *left < 0 {
			return errTooManyEntries
		}
		name := dir + "/" + e.Name
		st, err := opened.Stat(e.Name)
		switch {
		case errors.Is(err, fs.ErrNotExist), disk.IsOwn(err), !g.isWanted(name, e.Type.IsDir()):
			return nil
		case e.Type.IsDir():
			return g.eachWanted(name, left, visit)
		}
		visit(name, st)
		return nil
	})
}

func (g *guessCheck) draftOf(name string, st disk.Stat, why Reason) draft {
	if !st.Mode.IsRegular() {
		return draft{why: why}
	}
	age := max(0, time.Since(st.Changed()))
	return draft{why: why, name: name, stat: st, due: time.Now().Add(min(g.cfg.Grace, draftTime) - age)}
}

// isWanted reports whether an entry is the user's own, and no pattern leaves it out.
func (g *guessCheck) isWanted(name string, isDir bool) bool {
	base := path.Base(name)
	isRelays := spool.IsReserved(name) || filepath.Join(g.dir.Path(), name) == g.cfg.ArchiveDir
	isSystem := hiddenSystemEntry.MatchString(base) || hiddenMetadata.MatchString(base)
	if isRelays || isSystem || g.cfg.Excludes(name, isDir) {
		return false
	}
	ending := spool.IncompleteSuffix(name)
	passesFilter := g.cfg.passesFilter(name) || g.cfg.passesFilter(name[:len(name)-len(ending)])
	return isDir || (passesFilter && g.cfg.Match.Selects(name, ending))
}

// wantsEmptyDir reports false in an outbox, which leaves the directories of its files behind. It also does so if the
// operator has selected files by their names.
func (g *guessCheck) wantsEmptyDir(dir string) bool {
	return g.cfg.IsCopied && len(g.cfg.Match) == 0 && g.cfg.passesFilter(dir+"/")
}
