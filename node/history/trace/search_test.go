package trace

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestReusedIdempotencyKeyHidesNoPublication(t *testing.T) {
	first := history.Event{Kind: history.Received, Name: "a", ID: "daily", Spool: "c1", SHA: spool.Digest{1}}
	for name, c := range map[string]struct {
		change func(*history.Event)
		steps  int
	}{
		"repeated by version 0.4.0": {func(*history.Event) {}, 1},
		"another token":             {func(e *history.Event) { e.Verified, e.Token = true, "2" }, 2},
		"another name":              {func(e *history.Event) { e.Name = "b" }, 2},
		"renamed":                   {func(e *history.Event) { e.As = "a~2" }, 2},
		"other content":             {func(e *history.Event) { e.SHA = spool.Digest{2} }, 2},
	} {
		second := first
		c.change(&second)
		s := Search{Events: []history.Event{first, second}}
		if s.addEvents(); len(s.steps) != c.steps {
			t.Errorf("%s: got %d steps, want %d", name, len(s.steps), c.steps)
		}
	}
}

func TestRemedyOfADeadLetterSuggestsARetryOnlyIfItCanSucceed(t *testing.T) {
	for code, command := range map[string]string{outbox.CodeDiffers: "`bucket-relay dead rm 7 --yes`", "too-large": "`bucket-relay dead retry 7`"} {
		var s Search
		s.AddDead(httpapi.DeadFile{ID: "7", Code: code}, "orders@c1")
		if remedy := s.steps[0].Remedy; !strings.HasPrefix(remedy, command) {
			t.Errorf("%s: got %q, want it to begin with %s", code, remedy, command)
		}
	}
}
