package delivery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// In mode all, a collector that is down is not probed while its queue is empty.
func TestFirstFileProbesADownCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.start()
		b.drop("first")
		b.advance(time.Minute)
		b.up.SetDown(down("a"))
		b.advance(time.Minute)
		b.drop("second")
		b.advance(time.Minute)
		b.wantHas("a", "first", "second")
		b.stop()
	})
}
