package sftp

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

type countedConn struct {
	net.Conn
	open *atomic.Int32
}

func (c countedConn) Close() error {
	c.open.Add(-1)
	return nil
}

func TestPoolLogsOutWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logins, open atomic.Int32
		p := &pool{dial: func(context.Context) (*conn, error) {
			logins.Add(1)
			open.Add(1)
			return &conn{tcp: countedConn{open: &open}}, nil
		}}
		get := func() *conn {
			c, err := p.get(t.Context())
			must(t, err)
			return c
		}
		want := func(wantLogins, wantOpen int32) {
			t.Helper()
			if synctest.Wait(); logins.Load() != wantLogins || open.Load() != wantOpen {
				t.Fatalf("%d logins and %d connections, want %d and %d", logins.Load(), open.Load(), wantLogins, wantOpen)
			}
		}
		for _, c := range []*conn{get(), get(), get()} {
			p.put(c, true)
		}
		for range 60 { // frequent rounds keep one connection
			time.Sleep(time.Second)
			p.put(get(), true)
		}
		want(3, 1)
		busy := get()
		time.Sleep(time.Hour)
		want(3, 1)
		p.put(busy, true)
		time.Sleep(maxIdle)
		want(3, 0)
	})
}

// The server refuses a second login as if the credentials were wrong.
func TestPoolLogsInAgainAfterALimitAndALogout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var open atomic.Int32
		p := &pool{dial: func(context.Context) (*conn, error) {
			if !open.CompareAndSwap(0, 1) {
				return nil, &remote.Failure{Cause: remote.Credentials, CredentialsChanged: func() bool { return false }}
			}
			return &conn{tcp: countedConn{open: &open}}, nil
		}}
		for range 2 {
			for range 3 {
				go func() {
					c, err := p.get(t.Context())
					if err != nil {
						t.Error(err)
						return
					}
					time.Sleep(time.Second)
					p.put(c, true)
				}()
			}
			time.Sleep(time.Hour)
		}
	})
}
