package s3

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestDeadlineSparesASlowTransferAndASlowCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, d := newDeadline(t.Context(), time.Minute)
		defer d.end()
		text := func() io.ReadCloser { return io.NopCloser(strings.NewReader("abc")) }
		for _, c := range []struct {
			body  io.Reader
			pause time.Duration
		}{{sentBody{text(), d}, 59 * time.Second}, {documentBody{text(), d}, 59 * time.Second}, {objectBody{text(), d}, time.Hour}} {
			for range 3 {
				if _, err := c.body.Read(make([]byte, 1)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(c.pause)
			}
			if ctx.Err() != nil {
				t.Fatalf("the deadline has ended a %T", c.body)
			}
		}
	})
}
