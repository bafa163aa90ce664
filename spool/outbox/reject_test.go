package outbox

import (
	"os"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestRejectedFilesStayWithReason(t *testing.T) {
	needLinux(t)
	d := newOutboxDir(t)
	d.write("good", "1")
	d.write("bad\nname", "1")
	d.write("bad\u202ebidi", "1")
	d.write("bad\xffutf8", "1")
	d.write(".hidden", "1")
	d.write("a.tmp", "1")
	d.write("b.part", "1")
	d.write("c.partial", "1")
	d.write("d~", "1")
	d.write("filtered", "1")
	d.write("unwanted", "1")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.Symlink("good", d.join("symlink")))
	must(os.Mkdir(d.join("directory"), 0o750))
	must(mkfifo(d.join("fifo")))
	before, err := os.ReadDir(d.path)
	must(err)
	for _, watch := range []bool{false, true} {
		o := d.mustOpen(func(c *Config) { c.Watch = watch })
		admit := func(c intake.File) intake.File {
			if c.Name == "unwanted" || c.Name == "good" || c.Name == "filtered" {
				return intake.File{Reason: intake.Unrouted("no cluster")}
			}
			return admitAll(c)
		}
		for more := true; more; {
			more, err = o.Pick(t.Context(), 256, admit)
			must(err)
			if items := mustTake(t, o); len(items) > 0 {
				t.Fatalf("picked %v", itemNames(items))
			}
		}
		s := o.Stats()
		rejected := map[string]int{}
		for why, c := range s.Rejected {
			rejected[why.Text] = c.N
		}
		for reason, want := range map[string]int{
			"is a symbolic link": 1, "is a directory": 1, "is a FIFO": 1,
			"bad name: contains a control character (U+000A)":     1,
			"bad name: contains a bidirectional control (U+202E)": 1,
			"bad name: not valid UTF-8":                           1,
		} {
			if rejected[reason] != want {
				t.Errorf("rejected %q: %d, want %d", reason, rejected[reason], want)
			}
		}
		if len(s.Rejected) != 6 {
			t.Errorf("rejected %+v", s.Rejected)
		}
		if s.Waiting[intake.Unrouted("no cluster")].N != 3 || s.Waiting[intake.Unrouted("no cluster")].Sample != "filtered" ||
			s.Waiting[intake.AwaitsRename].N != 4 || s.Unclaimed != 7 {
			t.Errorf("%d files wait: %+v", s.Unclaimed, s.Waiting)
		}
		must(o.Close())
	}
	after, err := os.ReadDir(d.path)
	must(err)
	if len(after) != len(before)+1 { // .relay
		t.Errorf("before %v, after %v", before, after)
	}
}

func TestReasonIsDroppedWhenFileIsRemoved(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "1")
	o := d.mustOpen(mode(intake.Rename))
	refuse := func(intake.File) intake.File { return intake.File{Reason: intake.Unrouted("no cluster")} }
	if _, err := o.Pick(t.Context(), 8, refuse); err != nil {
		t.Fatal(err)
	}
	if s := o.Stats(); s.Waiting[intake.Unrouted("no cluster")].N != 1 || s.Oldest.IsZero() {
		t.Errorf("stats %+v", s)
	}
	if err := os.Remove(d.join("a")); err != nil {
		t.Fatal(err)
	}
	o.Rescan()
	mustPickNothing(t, o)
	if s := o.Stats(); len(s.Waiting) != 0 || s.Unclaimed != 0 || !s.Oldest.IsZero() {
		t.Errorf("stats after the file was removed: %+v", s)
	}
}

func TestPassOverUnroutedFilesIsIncremental(t *testing.T) {
	d := newOutboxDir(t)
	for i := range 300 {
		d.write("f"+string(rune('A'+i%26))+strings.Repeat("x", i/26), "")
	}
	bounds := intake.DefaultBounds
	bounds.Checks, bounds.Chunk, bounds.Reasons, bounds.Count = 50, 16, 20, 64
	o := d.mustOpen(mode(intake.Rename), func(c *Config) { c.Bounds = bounds })
	refuse := func(intake.File) intake.File { return intake.File{Reason: intake.Unrouted("no cluster")} }
	picks := 0
	for more := true; more; picks++ {
		var err error
		if more, err = o.Pick(t.Context(), 8, refuse); err != nil {
			t.Fatal(err)
		}
		if n := o.Stats().Unclaimed; picks > 6 && n != 300 {
			t.Errorf("pick %d: %d files wait", picks, n)
		}
	}
	if picks < 6 || picks > 12 {
		t.Errorf("%d picks for 300 files, 50 checks each", picks)
	}
	if s := o.Stats(); s.Waiting[intake.Unrouted("no cluster")].N != 300 || s.Unclaimed != 300 || s.Claimed != 0 {
		t.Errorf("stats %+v", s)
	}
}
