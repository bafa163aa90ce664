package dial

import (
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestStallTimer(t *testing.T) {
	const timeout, never = 5 * time.Second, time.Hour
	type fixture struct {
		timer *StallTimer
		conn  *Conn
		far   io.Writer
		busy  *atomic.Bool
	}
	for name, c := range map[string]struct {
		afterOneSecond func(fixture)
		want           time.Duration
	}{
		"silence":     {func(fixture) {}, timeout},
		"progress":    {func(f fixture) { _, _ = f.far.Write(make([]byte, MinProgress)) }, time.Second + timeout},
		"single byte": {func(f fixture) { _, _ = f.far.Write([]byte{0}) }, timeout},
		"restart":     {func(f fixture) { f.timer.Start(f.conn) }, time.Second + timeout},
		"stop":        {func(f fixture) { f.timer.Stop() }, never},
		"start after close": {func(f fixture) {
			f.timer.Close()
			f.timer.Start(f.conn)
		}, never},
		"busy": {func(f fixture) {
			f.busy.Store(true)
			<-time.After(timeout)
			f.busy.Store(false)
		}, 2 * timeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			conn, far := piped(t, new(paths), time.Millisecond)
			go func() { _, _ = io.Copy(io.Discard, conn) }()
			expired, start, busy := make(chan struct{}), time.Now(), new(atomic.Bool)
			timer := NewStallTimer(timeout, func() { close(expired) })
			timer.Busy = busy.Load
			timer.Start(conn)
			<-time.After(time.Second)
			c.afterOneSecond(fixture{timer, conn, far, busy})
			select {
			case <-expired:
			case <-time.After(never - time.Since(start)):
			}
			if took := time.Since(start); took != c.want {
				t.Errorf("%s: expired after %v, want %v", name, took, c.want)
			}
		})
	}
}
