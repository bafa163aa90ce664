package delivery

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestModeOnePrefersACollectorOnAnotherNode(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		b.r.RetainingHere = map[fsm.CollectorID]bool{"a": true}
		b.start()
		b.setLimit(120)
		b.drop(numbered("f", 100)...)
		b.advance(time.Minute)
		b.wantPublished("a")

		b.change("b", func(in *fakeInbox) { in.down = true })
		b.deliver("while-b-is-down")
		b.wantPublished("a", "while-b-is-down")
		if text := b.status("a").Retained.Unprotected.String(); !strings.Contains(text, "runs on this node") {
			t.Errorf("unprotected: %q", text)
		}

		b.change("b", func(in *fakeInbox) { in.down = false })
		b.advance(time.Minute)
		b.drop(numbered("g", 50)...)
		b.advance(time.Minute)
		b.wantRetained("b", 120, 0)
		b.wantRetained("a", 31, 0)
	})
}

func TestUnprotectedFilesAreExplained(t *testing.T) {
	for want, prepare := range map[string]func(*retainFixture){
		"":                     func(*retainFixture) {},
		"max_age":              func(b *retainFixture) { b.cfg.MaxAge = time.Hour },
		"unlike other inboxes": func(b *retainFixture) { b.change("192.0.2.1", func(in *fakeInbox) { in.final = true }) },
		"on this machine": func(b *retainFixture) {
			b.cfg.OwnAddrs = func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("192.0.2.1")} }
		},
	} {
		inBubble(t, fsm.ModeAll, []string{"192.0.2.1", "b"}, func(t *testing.T, b *retainFixture) {
			prepare(b)
			b.start()
			b.deliver("f1")
			if got := b.status("192.0.2.1").Retained.Unprotected.String(); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("unprotected: %q, want %q", got, want)
			}
			if b.cfg.MaxAge > 0 {
				b.wantEmpty()
			}
		})
	}
}
