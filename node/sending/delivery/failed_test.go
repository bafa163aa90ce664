package delivery

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// The collectors of the fixture offer no actions for jobs.
func TestFailedFilesAtACollectorThatDeclinesActions(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.deliver("bad")
		b.consume("a", spool.ProcessingFailed)
		b.advance(time.Minute)
		files := b.up.FailedFiles(func(outbox.DeadEntry) bool { return true })
		var listed FailedFile
		all := func(f FailedFile) bool {
			listed = f
			return true
		}

		err := files.Remove(t.Context(), all)
		if !errors.Is(err, ErrNotChanged) || !strings.Contains(err.Error(), "lacks the option") {
			t.Errorf("remove: %v", err)
		}
		if listed.Cause != "exit code 65" || !strings.Contains(listed.Note.String(), "lacks the option") {
			t.Errorf("listed %+v", listed)
		}
		b.wantRetained("a", 1, 0)

		if err := files.Retry(t.Context(), all); err != nil {
			t.Fatal(err)
		}
		if notes := files.Notes(); len(notes) != 1 || !strings.Contains(notes[0].String(), "keeps its dead letters") {
			t.Errorf("notes: %v", notes)
		}
		b.advance(time.Second)
		b.wantPublished("a", "bad", "bad?")
	})
}

func TestRetryIsANewRun(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey, fsm.ModeAll} {
		inBubble(t, mode, []string{"a"}, func(t *testing.T, b *retainFixture) {
			b.start()
			b.deliver("bad")
			b.consume("a", spool.ProcessingFailed)
			b.advance(time.Minute)
			files := b.up.FailedFiles(func(outbox.DeadEntry) bool { return true })
			if err := files.Retry(t.Context(), func(FailedFile) bool { return true }); err != nil {
				t.Fatal(err)
			}
			b.advance(time.Second)
			b.wantPublished("a", "bad", "bad?")
			if b.inbox("a").retry == 0 {
				t.Errorf("in mode %s, the retry has no number", mode)
			}
		})
	}
}
