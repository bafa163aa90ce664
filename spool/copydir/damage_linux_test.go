package copydir

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// setFirstByte changes a file and keeps its stamp. It needs useSimulatedTimes.
func (r *rig) setFirstByte(name, text string) {
	st, err := os.Stat(r.path(name))
	r.must(err)
	f, err := os.OpenFile(r.path(name), os.O_WRONLY, 0)
	r.must(err)
	_, err = f.WriteString(text)
	r.must(errors.Join(err, os.Chtimes(f.Name(), st.ModTime(), st.ModTime()), f.Close()))
}

func (r *rig) wantDamaged(holders ...string) {
	r.t.Helper()
	r.wantStatus("one damaged file", func(s Status) bool {
		return s.Rejected[Damaged].N == 1 && s.Account.Delivered.Files == 0 && slices.Equal(r.Holders("a"), holders)
	})
}

func (r *rig) resendAll() {
	r.must(r.Resend(r.t.Context(), Resend{Selects: func(outbox.Archived) bool { return true }}))
	r.settle()
}

// startDamaged delivers the file a, and then damages it.
func (r *rig) startDamaged(content string) *mirror {
	r.useSimulatedTimes()
	m := r.newMirror(false)
	r.write("a=" + content)
	m.start()
	m.receive("a=" + content)
	r.setFirstByte("a", "!")
	return m
}

func TestNoReadSpreadsTheDamageOfAnOriginal(t *testing.T) {
	for name, readAgain := range map[string]func(*mirror){
		"resend":  func(m *mirror) { m.resendAll() },
		"restore": func(m *mirror) { m.backUp()() },
		"refill": func(m *mirror) {
			m.setTargets(first, second)
			m.SetInbox(second, Inbox{ID: "new"})
		},
		"event": func(m *mirror) {
			m.adjust = withEvents
			m.start()
			m.appendTo("a", "")
		},
		"repair": func(m *mirror) {
			v := m.NewVerification(inboxesWith("a=good"), true)
			m.mustCompare(v, false)
			m.must(v.Repair(m.t.Context()))
			m.wantVerified(v, "0/1 [{a damaged}]")
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				m := r.startDamaged("good")
				readAgain(m)
				for _, next := range []func(){r.settle, r.scan, m.start} {
					next()
					r.want(first)
					r.want(second)
					r.wantDamaged(first)
				}
				r.must(os.Chtimes(r.path("a"), time.Now(), time.Now()))
				r.scan()
				r.want(first, "a=!ood")
			})
		})
	}
}

func TestLargeDamagedFileIsReadOnceAndFollowsWhenItIsRestored(t *testing.T) {
	run(t, func(r *rig) {
		content := strings.Repeat("x", batchBytes+1)
		r.startDamaged(content)
		r.resendAll()
		r.onRead.Store(new(func(string) error { return errors.New("a pass has read the damaged file") }))
		r.scan()
		r.wantDamaged(first)
		r.onRead.Store(nil)
		r.write("a=" + content)
		r.scan()
		r.want(first, "a="+content)
		r.wantAccount(Account{Delivered: Amount{1, batchBytes + 1}})
	})
}

func TestNewChangeTimeSendsNoDamagedFile(t *testing.T) {
	run(t, func(r *rig) {
		realTimes := r.openSource
		m := r.startDamaged("good")
		r.resendAll()
		r.stop()
		r.openSource = realTimes
		m.start()
		r.want(first)
		r.wantDamaged(first)
	})
}

func TestTreeRemembersADamagedFileThatWasMovedAway(t *testing.T) {
	run(t, func(r *rig) {
		r.useSimulatedTimes()
		m := r.newMirror(true)
		r.write("a=good", "b=1")
		m.start()
		m.receive("a=good", "b=1")
		r.setFirstByte("a", "!")
		r.mustCompare(r.NewVerification(inboxesWith("a=good", "b=1"), false), false)
		away := r.out + "/.away"
		r.must(os.Rename(r.path("a"), away))
		r.scan()
		r.must(os.Rename(away, r.path("a")))
		r.scan()
		r.want(first)
	})
}

func TestVerificationUpdatesWhatIsKnownAboutDamage(t *testing.T) {
	run(t, func(r *rig) {
		r.startDamaged("good")
		r.mustCompare(r.NewVerification(inboxesWith(), false), false)
		r.settle()
		r.wantDamaged() // the inbox has lost its copy
		r.setFirstByte("a", "g")
		r.mustCompare(r.NewVerification(inboxesWith("a=good"), false), false)
		r.settle()
		r.wantAccount(Account{Delivered: Amount{1, 4}})
	})
}

func TestWriteWithinOneTickIsANewVersion(t *testing.T) {
	run(t, func(r *rig) {
		r.useSimulatedTimes()
		r.adjust = withEvents
		r.start()
		r.write(".next=1")
		r.must(os.Rename(r.path(".next"), r.path("a")))
		if got := r.produce(time.Second, time.Second, func(int) {}); len(got) != 1 {
			t.Fatalf("got %q", got)
		}
		r.setFirstByte("a", "2")
		r.settle()
		r.want(first, "a=2")
	})
}

func TestRepairSendsAndAwaitsAnUnnoticedVersionOnFAT(t *testing.T) {
	run(t, func(r *rig) {
		r.useSimulatedTimes()
		r.openSource = disktest.OnFAT(r.openSource)
		r.write("a=1")
		r.start()
		r.want(first, "a=1")
		r.setFirstByte("a", "2")
		v := r.NewVerification(inboxesWith("a=1"), true)
		r.mustCompare(v, true)
		r.must(v.Repair(r.t.Context()))
		r.wantRepairing(v, false, true)
		r.settle()
		r.wantRepairing(v, false, true)
		r.want(first, "a=2")
		r.wantRepairing(v, false, false)
	})
}

// useTmpfs moves the rig's empty directory to tmpfs.
func (r *rig) useTmpfs() {
	var st unix.Statfs_t
	if err := unix.Statfs("/dev/shm", &st); err != nil || st.Type != unix.TMPFS_MAGIC {
		r.t.Skip("/dev/shm is not a tmpfs")
	}
	dir, err := os.MkdirTemp("/dev/shm", "copydir")
	r.must(err)
	r.t.Cleanup(func() { _ = os.RemoveAll(dir) })
	r.src = dir
}

// incrementMapped changes the first byte of a file. The read maps the page, so on tmpfs the write keeps the file's times.
func (r *rig) incrementMapped(name string) {
	f, err := os.OpenFile(r.path(name), os.O_RDWR, 0)
	r.must(err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	r.must(err)
	copy(mapped, bytes.Map(func(c rune) rune { return c + 1 }, mapped))
	r.must(errors.Join(unix.Munmap(mapped), f.Close()))
}

func TestWriteThroughAMappingOnTmpfsIsANewVersion(t *testing.T) {
	run(t, func(r *rig) {
		r.useTmpfs()
		r.write("a=1")
		r.start()
		r.want(first, "a=1")
		r.incrementMapped("a")
		v := r.NewVerification(inboxesWith("a=1"), true)
		r.mustCompare(v, true)
		r.must(v.Repair(r.t.Context()))
		r.settle()
		r.want(first, "a=2")
		r.wantAccount(Account{Delivered: Amount{1, 1}})
	})
}

func TestRecordedDamageStaysOnTmpfs(t *testing.T) {
	run(t, func(r *rig) {
		r.useTmpfs()
		m := r.startDamaged("good")
		r.resendAll()
		r.stop()
		r.openSource = disk.Open
		m.start()
		r.resendAll()
		r.want(first)
		r.wantDamaged(first)
	})
}
