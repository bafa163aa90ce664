package delivery

import (
	"log/slog"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// What a file and a change of the table cost in a cluster of a thousand collectors. Both happen
// with the uploader's lock held.
func BenchmarkThousandCollectors(b *testing.B) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey, fsm.ModeAll} {
		ob, err := outbox.Open(b.Context(), outbox.Config{Dir: b.TempDir()})
		if err != nil {
			b.Fatal(err)
		}
		r := Routes{Rules: to("c"), Table: tableOf(cluster("c", mode, numbered("a", 1000)...))}
		cfg := Config{MaxConn: 8, Window: 4096, Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)}
		up := Open(cfg, ob, (&fakeNet{}).open, r)
		b.Run(string(mode)+"/file", func(b *testing.B) {
			for b.Loop() {
				up.admit(intake.File{Name: "f"})
			}
		})
		b.Run(string(mode)+"/table", func(b *testing.B) {
			for b.Loop() {
				up.SetRoutes(r)
			}
		})
		if err := up.Close(b.Context()); err != nil {
			b.Error(err)
		}
		if err := ob.Close(); err != nil {
			b.Error(err)
		}
	}
}
