package versions

import (
	"encoding/hex"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The prefixes of the file names. The digit is the version of the format.
const (
	versionPrefix = "v1-"
	slotPrefix    = "s1-"
	patchPrefix   = "p1-"
)

func versionName(d spool.Digest) string { return versionPrefix + d.String() }

func slotName(s Slot, d spool.Digest) string {
	return slotPrefix + hex.EncodeToString(s[:]) + "-" + d.String()
}

func parseVersionName(name string) (d spool.Digest, ok bool) {
	err := d.UnmarshalText([]byte(strings.TrimPrefix(name, versionPrefix)))
	return d, err == nil && name == versionName(d)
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
	written := map[*version]time.Time{}
	err := st.inDir(false, func(d disk.Dir) error {
		return disk.Each(d, func(e disk.Entry) error {
			if digest, ok := parseVersionName(e.Name); ok {
				if stat, err := d.Stat(e.Name); err == nil && stat.Size > 0 {
					v := newVersion(Version{digest, stat.Size})
					found, written[v] = append(found, v), stat.MTime
					return nil
				}
			}
			others = append(others, e.Name)
			return nil
		})
	})
	st.record(err)
	slices.SortFunc(found, func(a, b *version) int { return written[a].Compare(written[b]) })
	for _, v := range found {
		close(v.ready)
		v.reserved = v.Size
		st.bytes.Add(v.Size)
		st.add(v)
	}
	for _, name := range others {
		if s, digest, ok := parseSlotName(name); ok && st.byDigest[digest] != nil && st.slots.get(s) == nil {
			st.hold(s, st.byDigest[digest])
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
