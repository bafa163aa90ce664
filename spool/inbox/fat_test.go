//go:build unix

package inbox

import (
	"errors"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func mustFATInbox(t *testing.T, policy Conflict) *Inbox {
	t.Helper()
	return mustInbox(t, disktest.MemDir(t), func(c *Config) {
		c.OnConflict = policy
		c.Subdirectories = true
		c.OpenDir = disktest.OnFAT(disk.Open)
	})
}

func TestImpossibleNameOnFATIsNoDiskError(t *testing.T) {
	for _, policy := range []Conflict{ConflictSuffix, ConflictReject, ConflictReplace} {
		in := mustFATInbox(t, policy)
		for i, name := range []string{"11:05.csv", "dot.", "a?/b", "заказ.csv", "заказ/a"} {
			_, err := put(in, arrival(testID(uint64(i+1)), name, "text"), "text")
			if !errors.Is(err, spool.ErrName) || !strings.Contains(err.Error(), "is on FAT") {
				t.Errorf("%v, %s: %v", policy, name, err)
			}
		}
		wantErr(t, "the health of the inbox", errors.Join(in.Err(), in.UploadErr()), nil)
		mustPut(t, in, testID(10), "good/a", "text")
	}
}

func TestTwinNameOverwritesNothingOnFAT(t *testing.T) {
	in := mustFATInbox(t, ConflictReplace)
	mustPutVersion(t, in, 1, "prices", "1")
	mustPutVersion(t, in, 2, "prices", "2")
	_, err := put(in, versionArrival(3, "Prices", "3"), "3")
	wantErr(t, "the twin", err, spool.ErrName)
	wantErr(t, "twins in one group", publishBoth(t, in, versionArrival(4, "b", "first"), versionArrival(5, "B", "second")), spool.ErrName)
	want(t, "files", files(t, in.cfg.Dir), "b=first prices=2")
}

func TestFileAboveTheLimitOfFATIsTooLarge(t *testing.T) {
	in := mustFATInbox(t, ConflictSuffix)
	a := arrival(testID(1), "video", "")
	a.Size = 1 << 32
	_, err := in.Begin(a)
	wantErr(t, "an announced size", err, spool.ErrTooLarge)

	a.Size = -1
	s, err := in.Begin(a)
	wantErr(t, "begin", err, nil)
	s.(*staging).n = 1<<32 - 1
	_, err = s.Write([]byte("x"))
	wantErr(t, "an unknown size", err, spool.ErrTooLarge)
	wantErr(t, "the health of the inbox", errors.Join(s.Drop(), in.Err(), in.UploadErr()), nil)
}
