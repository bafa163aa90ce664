package outbox

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A resend needs no index, so that operators can move, restore and delete archived files freely. A file's
// original name is recovered from its name in the archive:
//
//	stock~cc70408a5f7f5.csv       the suffix is the seq, which must be a plausible time
//	stock~<epoch>-<seq>.csv       likewise
//	<epoch>.<seq>.<flat name>     a file that was blocked by the name of its directory
//	stock.csv~1f                  version 0.2.0, whose seqs count from 1
//	stock.csv~<epoch>.1f          likewise

// ErrNoArchive is returned when the outbox deletes delivered files.
var ErrNoArchive = errors.New("the outbox has no archive")

// Archived is a file in the archive, or a shared file that has yet to enter it.
type Archived struct {
	Name string // the original name
	Path string // the name in the archive, or the path in the outbox if the file is [Archived.Unarchived]
	Size int64
	// At is when the file entered the archive, or was last restored or changed. It is the modification
	// time on a system without ctime.
	At time.Time
	// Shortened reports that the archive had to shorten Name, and that the full name is unknown.
	Shortened bool
	// Approximate reports that the outbox is ordered and that the file's position was not recorded.
	Approximate bool

	position   fileKey            // zero if it is unknown
	run        uint64             // the number of the run of position, or 0
	queueLinks []pendingQueueLink // of an unarchived file
	modified   time.Time
	version    time.Time // orders the files of one name: the time of the claim, or else the modification time
}

// list implements [Outbox.Archived].
func (rs *resender) list(ctx context.Context, since, until time.Time, matches func(name string) bool) (files []Archived, err error) {
	d, err := rs.archive.openHandle(rs.calls)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	unarchived, err := rs.unarchivedFiles(ctx, d, matches) // first, because they may enter the archive at any time
	if err != nil {
		return nil, err
	}
	inPeriod := func(f Archived) bool { return !f.At.Before(since) && (until.IsZero() || f.At.Before(until)) }
	if files, err = rs.archive.listFiles(ctx, d, inPeriod, matches); err != nil {
		return nil, err
	}
	unarchived = slices.DeleteFunc(unarchived, func(f Archived) bool { return !inPeriod(f) })
	if unarchived, err = rs.withoutListed(d, unarchived, files); err != nil {
		return nil, err
	}
	files = append(files, unarchived...)
	sortArchived(files)
	err = rs.archive.order.sortByPosition(ctx, d, files)
	for i := range files {
		files[i].Approximate = rs.ordered && files[i].position == (fileKey{})
	}
	return files, err
}

// listFiles returns the selected files of the archive in unspecified order.
func (a *archive) listFiles(
	ctx context.Context, d *disk.Tree, inPeriod func(Archived) bool, matches func(name string) bool,
) (files []Archived, err error) {
	var long []string // names that a shortened name may stem from
	err = a.each(d, func(e disk.Entry) error {
		if e.Type != 0 || spool.CheckPath(e.Name) != nil {
			return ctx.Err()
		}
		f := parseArchiveName(e.Name)
		if f.Name == f.Path && len(f.Name) >= minShortenedBytes {
			long = append(long, f.Name)
		}
		if !f.Shortened && !matches(f.Name) {
			return ctx.Err()
		}
		st, err := d.Stat(e.Name)
		if errors.Is(err, fs.ErrNotExist) || disk.IsOwn(err) { // the sweep has removed it, or it must not be sent
			return nil
		}
		if err != nil {
			return err
		}
		f.At = st.Changed()
		f.Size = st.Size
		f.modified = st.MTime
		if f.version.IsZero() {
			f.version = st.MTime
		}
		if inPeriod(f) {
			files = append(files, f)
		}
		return ctx.Err()
	})
	restoreShortened(files, long)
	return slices.DeleteFunc(files, func(f Archived) bool { return !matches(f.Name) }), err
}

// sortArchived sorts by the time of archiving, and then reorders the versions of each name among
// their positions. The files of a batch are archived within one clock tick. Their modification times
// then decide, because only some of them have a claim time in their names.
func sortArchived(files []Archived) {
	byVersion := func(a, b Archived) int {
		return cmp.Or(a.version.Compare(b.version), cmp.Compare(len(a.Path), len(b.Path)), strings.Compare(a.Path, b.Path))
	}
	slices.SortFunc(files, func(a, b Archived) int {
		return cmp.Or(a.At.Compare(b.At), a.modified.Compare(b.modified), cmp.Compare(len(a.Name), len(b.Name)), strings.Compare(a.Name, b.Name))
	})
	positions := map[string][]int{}
	for i, f := range files {
		positions[f.Name] = append(positions[f.Name], i)
	}
	for _, at := range positions {
		sortAmong(files, at, byVersion)
	}
}

// sortAmong sorts the files at the given ascending indexes, and leaves the other files in their places.
func sortAmong(files []Archived, indexes []int, compare func(a, b Archived) int) {
	chosen := make([]Archived, len(indexes))
	for k, i := range indexes {
		chosen[k] = files[i]
	}
	slices.SortFunc(chosen, compare)
	for k, i := range indexes {
		files[i] = chosen[k]
	}
}

var (
	// seqSuffix matches the suffix of archiveNames, with the stem before it and the extensions after it.
	seqSuffix = regexp.MustCompile(`^(.+)~((?:[0-9a-f]{16}-)?([0-9a-f]{11,14}))((?:\.[^/]*)?)$`)
	// version1Suffix matches the suffix of version 0.2.0. A short suffix on a name without an extension,
	// as in README~2, is more likely the work of a collector, and stays.
	version1Suffix = regexp.MustCompile(`^(?:(.+)~[0-9a-f]{16}\.[0-9a-f]{1,10}|(.*[^/]\.[^./]+)~[1-9a-f][0-9a-f]{0,9})$`)
)

// minShortenedBytes is a lower bound for the length of a name that a suffix can shorten.
const minShortenedBytes = 100

// parseArchiveName reverses archiveNames. It sets Name, Path, Shortened and, if the name has it, version.
func parseArchiveName(at string) Archived {
	f := Archived{Name: at, Path: at}
	if !strings.Contains(at, "~") && !strings.Contains(at, "%") {
		return f
	}
	if _, seq, name, ok := spool.CutFileName(at); ok && strings.Contains(name, "/") {
		if claimed, ok := claimTime(seq); ok {
			f.Name = name
			f.version = claimed
			return f
		}
	}
	if m := seqSuffix.FindStringSubmatch(at); m != nil {
		seq, _ := strconv.ParseUint(m[3], 16, 64) // the pattern has checked it
		name := m[1] + m[4]
		if claimed, ok := claimTime(seq); ok && spool.CheckPath(name) == nil && spool.SuffixedName(name, m[2]) == at {
			// The name was at its limit if one more character would have been cut off.
			longer := m[1] + "xxxx" + m[4]
			f.Shortened = len(spool.SuffixedName(longer, m[2])) < len(at)+4
			f.Name = name
			f.version = claimed
			return f
		}
	}
	if m := version1Suffix.FindStringSubmatch(at); m != nil && spool.CheckPath(m[1]+m[2]) == nil {
		f.Name = m[1] + m[2]
	}
	return f
}

// ClaimTime returns when an outbox claimed the file with the given id, by that outbox's clock. ok is false if the
// id has no plausible time.
func ClaimTime(id spool.ID) (at time.Time, ok bool) {
	at, ok = claimTime(id.Seq)
	return at, ok && at.Year() >= 2000
}

// ClaimOf returns the part of an id that is the same in all queues of the file and at all stand-ins, which know the
// file under other epochs. mayFailOver is false if no other collector may take over the file. An id without a plausible
// time is unique only with its epoch, and is returned unchanged.
func ClaimOf(id spool.ID) (claim spool.ID, mayFailOver bool) {
	if _, ok := ClaimTime(id); !ok {
		return id, false
	}
	return spool.ID{Spool: id.Spool, Seq: id.Seq &^ fixedBit}, id.Seq&fixedBit == 0
}

// claimTime returns the time that a seq encodes. ok is false if the seq is not a value that this package
// allocates: such a suffix is part of the file's own name. Seqs count from firstSeq while the clock
// shows the first days of 1970.
func claimTime(seq uint64) (at time.Time, ok bool) {
	if seq < firstSeq || seq > 1<<56 {
		return at, false
	}
	at = time.UnixMicro(int64(seq / 2))
	if countedFromFirst := seq < firstSeq+1<<32; countedFromFirst {
		return at, true
	}
	return at, at.Year() >= 2000 && time.Until(at) < maxExtraAge
}

// restoreShortened replaces each shortened name with the only long name that leads to its path. A file
// gets a suffix because its name is taken, so that name is in the archive until the sweep removes it.
func restoreShortened(files []Archived, long []string) {
	slices.Sort(long)
	for i, f := range files {
		if !f.Shortened {
			continue
		}
		m := seqSuffix.FindStringSubmatch(f.Path)
		var found []string
		first, _ := slices.BinarySearch(long, m[1])
		for _, name := range long[first:] {
			if !strings.HasPrefix(name, m[1]) || len(found) > 1 {
				break
			}
			if path.Dir(name) == path.Dir(f.Path) && spool.SuffixedName(name, m[2]) == f.Path {
				found = append(found, name)
			}
		}
		if len(found) == 1 {
			files[i].Name = found[0]
			files[i].Shortened = false
		}
	}
}
