package each

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func jobTag(name string, confirmed *spool.Tally) string {
	job := spool.Arrival{Name: name, Position: spool.Position{Run: 1, Seq: 1}, Confirmed: confirmed}
	return spool.WorkerTag + "videos" + spool.NewOrigin(job, "", spool.ID{}).TagLine(name, "")
}

func TestStatementMarksTheResultThatIsPublishedLast(t *testing.T) {
	s := newStatement(jobTag("a.pdf", nil), "a.pdf")
	results := []string{"a/2.png", "a/10.png.part", "a/z/.hidden", "a/Thumbs.db", "1.txt"}
	for _, result := range results {
		s.add(result)
	}
	for i, result := range results {
		run := spool.RunOf(s.tagLine(result, true))
		if isSent := i != 2 && i != 3; (run != nil) != isSent {
			t.Fatalf("%s states %v", result, run)
		}
		if run != nil && (run.Results != 3 || run.IsLast != (i == 1)) {
			t.Errorf("%s states %+v", result, *run)
		}
	}
}

func TestStatementUndoesTheSuffixOfTheInbox(t *testing.T) {
	const wanted = "talk"
	for _, confirmed := range []*spool.Tally{{}, nil} {
		s := newStatement(jobTag("d/talk.mov", confirmed), "d/talk~2.mov")
		s.add("d/talk~2-1.png") // a program has derived the name from its input
		restored := spool.RunOf(s.tagLine("d/talk~2-1.png", true)).Name.Restore("d/talk~2-1.png")
		if s.senderStem != wanted || restored != "d/"+wanted+"-1.png" {
			t.Errorf("{result} is %s and the result is %s, want %s", s.senderStem, restored, wanted)
		}
	}
}

func TestEveryOutputHasARunButOnlyAFollowedJobIsRetained(t *testing.T) {
	for _, c := range []struct {
		tag                    string
		isFollowed, isRetained bool
	}{{"", true, false}, {spool.WorkerTag + "videos", true, false}, {jobTag("a", nil), false, false}, {jobTag("a", nil), true, true}} {
		s := newStatement(c.tag, "a")
		s.add("1")
		s.add("2")
		whole := spool.RunOf(s.tagLine("1", c.isFollowed))
		s.isSplit = true
		split := spool.RunOf(s.tagLine("1", c.isFollowed))
		if whole == nil || whole.Results != 2 || whole.IsRetained != c.isRetained || split.Results != 1 {
			t.Errorf("%+v states %v, and outside an outbox %v", c, whole, split)
		}
	}
}
