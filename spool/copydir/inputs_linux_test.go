package copydir

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const pool = "c@"

func (r *rig) wantDeletedBeside(name string, deleted ...string) {
	r.t.Helper()
	var want spool.PathSums
	for _, other := range deleted {
		want = want.With(other)
	}
	if got := r.cfg.Inputs.DeletedBeside(r.t.Context(), name); got != want {
		r.t.Errorf("%s has the deleted files %q, want %q for %q", name, got, want, deleted)
	}
}

func TestJobNamesTheDeletedFilesBesideIt(t *testing.T) {
	for name, isTree := range map[string]bool{"directory": false, "tree": true} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.targets = []string{pool}
				r.adjust = func(c *Config) { c.Intake.Tree = isTree }
				r.write("film.avi=1", "film.nfo=2", "a.avi=3", "b.avi=4", "c.avi=5", "other/film.mov=6")
				r.start()
				r.SetAcceptance(pool, spool.AcceptsTree)
				r.scan()
				r.wantDeletedBeside("film.nfo")
				for _, name := range []string{"other/film.mov", "film.avi", "a.avi", "b.avi", "c.avi"} {
					r.must(os.Remove(r.path(name)))
					r.scan()
				}
				r.start()
				r.wantDeletedBeside("film.mkv", "film.avi", "other/film.mov", "c.avi")

				r.write("film.avi=1")
				r.scan()
				r.wantDeletedBeside("film.mkv", "other/film.mov", "c.avi", "b.avi")
			})
		})
	}
}

func TestJobNamesItsFormerPathAfterManyRenames(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{pool}
		films := []string{"A", "B", "C", "D", "E", "F"}
		for _, film := range films {
			r.write("new/"+film+".avi=1", "old/"+film+"2.avi=2")
		}
		r.start()
		for _, film := range films {
			r.must(os.Rename(r.path("new/"+film+".avi"), r.path("new/"+strings.ToLower(film)+".avi")))
			r.must(os.Rename(r.path("old/"+film+"2.avi"), r.path(film+"2.avi")))
			r.scan()
		}
		for name, former := range map[string]string{"new/a.avi": "new/A.avi", "A2.avi": "old/A2.avi"} {
			if !r.cfg.Inputs.DeletedBeside(r.t.Context(), name).Has(former) {
				t.Errorf("%s does not follow %s", name, former)
			}
		}
	})
}

func TestJobNamesItsLatestPredecessors(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{pool}
		r.write("film.a=1", "film.b=2", "film.c=3", "film.d=4", "film.mkv=5")
		r.start()
		for _, name := range []string{"film.a", "film.b", "film.c", "film.d"} {
			r.must(os.Remove(r.path(name)))
			r.scan()
		}
		r.wantDeletedBeside("film.mkv", "film.d", "film.c", "film.b")
	})
}

// A pass proves no deletion while a mount below the directory is missing.
func TestNewFileRevealsTheDeletionOfItsPredecessor(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{pool}
		r.write("film.avi=1")
		r.must(os.Mkdir(r.path("disk"), 0o700))
		r.submounts.Store("disk")
		r.start()
		r.submounts.Store("")
		r.must(os.Remove(r.path("film.avi")))
		r.write("film.mkv=2")
		r.scan()
		r.wantDeletedBeside("film.mkv", "film.avi")
	})
}

func TestVersionInTheBacklogIsUncopied(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{pool}
		r.write("film=1")
		r.startWithBuffer(1)
		if _, exists := r.cfg.Inputs.UncopiedVersion("film"); exists {
			t.Error("the queued version counts as uncopied")
		}
		r.write("film=corrected")
		r.scan()
		if size, exists := r.cfg.Inputs.UncopiedVersion("film"); !exists || size != int64(len("corrected")) {
			t.Errorf("got %d, %t", size, exists)
		}
	})
}

func TestResultIsNotSentBackToItsPool(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{pool}
		r.write("film=1", "own=2", "foreign=3")
		for name, maker := range map[string]string{"own": "c", "foreign": "d"} {
			tag := spool.Run{Pool: maker}.PoolsLine()
			if err := unix.Setxattr(r.path(name), "user.bucket-relay.hops", []byte(tag), 0); err != nil {
				t.Skip("the file system has no extended attributes")
			}
		}
		r.start()
		r.want(pool, "film=1", "foreign=3")
		r.must(r.Resend(r.t.Context(), Resend{Selects: func(outbox.Archived) bool { return true }}))
		r.settle()
		r.want(pool, "film=1", "foreign=3")

		r.start()
		r.want(pool)
		r.wantStatus("one result", func(s Status) bool {
			left := s.LeftOut[reasonOwnResult]
			return s.Account.Delivered.Files == 2 && s.Account.ToGo.Files == 0 && left.N == 1 && left.Sample == "own"
		})
		r.wantReason("own", reasonOwnResult.Text)
	})
}
