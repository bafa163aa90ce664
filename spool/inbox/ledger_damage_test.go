//go:build unix

package inbox

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// filledInbox returns an open inbox whose ledger has branch pages, and the path of that ledger.
func filledInbox(t *testing.T) (in *Inbox, path string) {
	t.Helper()
	dir := disktest.MemDir(t)
	in = mustInbox(t, dir, func(c *Config) { c.seams.retryAfter = time.Millisecond })
	for seq := uint64(1); seq <= 80; seq++ {
		mustPut(t, in, testID(seq), fmt.Sprint("f", seq), "text")
	}
	return in, filepath.Join(dir, relayDir, ledgerFile)
}

func mustReadFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func mustPatch(t *testing.T, path string, offset int, b []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt(b, int64(offset))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestLedgerDamagedWhileOpenStopsOnlyItsInbox(t *testing.T) {
	metas := 2 * os.Getpagesize()
	for name, damage := range map[string]func(t *testing.T, path string){
		"data pages zeroed": func(t *testing.T, path string) {
			mustPatch(t, path, metas, make([]byte, len(mustReadFile(t, path))-metas))
		},
		"meta pages zeroed": func(t *testing.T, path string) { mustPatch(t, path, 0, make([]byte, metas)) },
		"truncated":         func(t *testing.T, path string) { wantErr(t, "truncate", os.Truncate(path, int64(metas)), nil) },
		"emptied":           func(t *testing.T, path string) { wantErr(t, "truncate", os.Truncate(path, 0), nil) },
	} {
		for access, seq := range map[string]uint64{"read": 3, "write": 100} {
			t.Run(name+"/"+access, func(t *testing.T) {
				in, path := filledInbox(t)
				damage(t, path)
				if _, err := put(in, arrival(testID(seq), "again", "text"), "text"); err == nil {
					t.Fatal("the file was accepted")
				}
				wantErr(t, "cause", in.Err(), ErrLedgerCorrupt)
				nodetest.Eventually(t, "an attempt to reopen the ledger", func() (bool, string) {
					in.publisher.workMu.Lock()
					defer in.publisher.workMu.Unlock()
					return in.publisher.ledgerUnusable, fmt.Sprint(in.Err())
				})
				// The remedy works without a restart.
				wantErr(t, "remove", os.Remove(filepath.Join(filepath.Dir(path), ledgerIDFile)), nil)
				waitAvailable(t, in)
				mustPut(t, in, testID(101), "new", "text")
				want(t, "warnings", in.Warnings(), []string{warningLedgerReset})
			})
		}
	}
}

func TestDamagedMetaPageCausesAWarning(t *testing.T) {
	damageNewestMeta := func(t *testing.T, path string) {
		m, _, err := currentMeta(bytes.NewReader(mustReadFile(t, path)))
		wantErr(t, "meta", err, nil)
		mustPatch(t, path, int(m.transaction%2*m.pageBytes)+boltHeaderBytes+56, []byte("checksum"))
	}
	t.Run("closed", func(t *testing.T) {
		in, path := filledInbox(t)
		mustClose(t, in)
		damageNewestMeta(t, path)
		for _, warnings := range [][]string{{warningLedgerFellBack}, nil} { // the first start repairs the page
			in = mustInbox(t, in.cfg.Dir)
			want(t, "warnings", in.Warnings(), warnings)
			mustClose(t, in)
		}
	})
	t.Run("open", func(t *testing.T) {
		in, path := filledInbox(t)
		damageNewestMeta(t, path)
		if _, err := put(in, arrival(testID(80), "f80", "text"), "text"); err == nil {
			t.Error("the last file was published again")
		}
		waitAvailable(t, in)
		want(t, "warnings", in.Warnings(), []string{warningLedgerFellBack})
	})
}

// bbolt crashes the process on some damage, so verifyPages must reject all that bbolt's own check rejects.
func TestVerifiedPagesAreSafeForBolt(t *testing.T) {
	tier.NoRace(t)
	stride := tier.Sample(t, 9, 1)
	in, path := filledInbox(t)
	mustClose(t, in)
	good := mustReadFile(t, path)
	m, _, err := currentMeta(bytes.NewReader(good))
	wantErr(t, "meta", err, nil)
	v := pageVerifier{file: bytes.NewReader(good), meta: m, seen: make([]bool, m.pages)}
	wantErr(t, "undamaged", v.verifyTree(m.root, nil, nil), nil)
	rejected := 0
	for id, used := range v.seen {
		for i := id % stride; used && i < 256; i += stride {
			at, bad := id*int(m.pageBytes)+i, bytes.Clone(good)
			bad[at] ^= 1 << (i % 7)
			if _, err := verifyPages(bytes.NewReader(bad), int64(len(bad))); err != nil {
				rejected++
				continue
			}
			mustPatch(t, path, 0, bad)
			db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true})
			if err != nil {
				t.Fatalf("byte %d: %v", at, err)
			}
			wantErr(t, "close", db.Close(), nil)
		}
	}
	if rejected == 0 {
		t.Error("no damage was detected")
	}
}

func TestRepeatedUploadFailuresAreReported(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	fail := func(errno syscall.Errno) {
		t.Helper()
		fd.FailWhen(func(op disktest.Op) error {
			if op.Kind == "create" && strings.Contains(op.Name, testID(9)) {
				return errno
			}
			return nil
		})
		for _, reported := range []error{nil, errno} {
			_, _ = put(in, arrival(testID(9), "a", "text"), "text")
			wantErr(t, "report", in.UploadErr(), reported)
		}
	}
	fail(syscall.EDQUOT)
	mustPut(t, in, testID(1), "b", "text")
	wantErr(t, "after another file was published", in.UploadErr(), nil)
	fail(syscall.EACCES)
	mustPut(t, in, testID(2), "c", "text")
	wantErr(t, "permission, after another file was published", in.UploadErr(), syscall.EACCES)
	fd.FailWhen(nil)
	mustPut(t, in, testID(9), "a", "text")
	wantErr(t, "after the file was published", in.UploadErr(), nil)
}

func TestUnavailableInboxNamesItsCause(t *testing.T) {
	in := Unavailable(ErrLedgerLost)
	_, err := put(in, arrival(testID(1), "a", "text"), "text")
	if !errors.Is(err, spool.ErrUnavailable) || !strings.Contains(err.Error(), ErrLedgerLost.Error()) {
		t.Errorf("put: %v", err)
	}
	_, err = in.Progress(testID(1))
	wantErr(t, "progress", err, spool.ErrUnavailable)
	in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 1}})
	wantErr(t, "cause", in.Err(), ErrLedgerLost)
	mustClose(t, in)
}
