package versions

import (
	"encoding/hex"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The prefixes of the file names. The digit is the version of the format.
const (
	versionPrefix   = "v1-"
	slotPrefix      = "s1-"
	recurringPrefix = "r1-"
	patchPrefix     = "p1-"
)

func versionName(d spool.Digest) string { return versionPrefix + d.String() }

func recurringName(d spool.Digest) string { return recurringPrefix + d.String() }

func slotName(s Slot, d spool.Digest) string {
	return slotPrefix + hex.EncodeToString(s[:]) + "-" + d.String()
}

func parseDigestName(prefix, name string) (d spool.Digest, ok bool) {
	err := d.UnmarshalText([]byte(strings.TrimPrefix(name, prefix)))
	return d, err == nil && name == prefix+d.String()
}

func parseSlotName(name string) (s Slot, d spool.Digest, ok bool) {
	slot, digest, _ := strings.Cut(strings.TrimPrefix(name, slotPrefix), "-")
	raw, err := hex.DecodeString(slot)
	copy(s[:], raw)
	err = errors.Join(err, d.UnmarshalText([]byte(digest)))
	return s, d, err == nil && name == slotName(s, d)
}

// load indexes the versions and slots of earlier runs, and removes all other files.
func (st *store) load() error {
	var found []*version
	var others []string
	err := st.inDir(false, func(d disk.Dir) error {
		return disk.Each(d, func(e disk.Entry) error {
			if digest, ok := parseDigestName(versionPrefix, e.Name); ok {
				if stat, err := d.Stat(e.Name); err == nil && stat.Size > 0 {
					v := newVersion(Version{digest, stat.Size})
					v.delivered = stat.MTime
					found = append(found, v)
					return nil
				}
			}
			others = append(others, e.Name)
			return nil
		})
	})
	st.record(err)
	slices.SortFunc(found, func(a, b *version) int { return a.delivered.Compare(b.delivered) })
	for _, v := range found {
		close(v.ready)
		st.add(v)
	}
	for _, name := range others {
		if s, digest, ok := parseSlotName(name); ok && st.byDigest[digest] != nil && st.slots.get(s) == nil {
			st.hold(s, st.byDigest[digest])
		} else if digest, ok := parseDigestName(recurringPrefix, name); ok && st.byDigest[digest] != nil {
			st.byDigest[digest].recurs = true
		} else {
			st.remove(name)
		}
	}
	for _, v := range found {
		if len(v.holders) == 0 {
			st.drop(v)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
