package login

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLinksAndSessionsExpire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var l logins
		code, _ := l.newLink(grant{authorization: "header"}, "token")
		secret, cookie := l.newSession(grant{authorization: "header"}, "token")
		want := func(when string, link, session bool) {
			t.Helper()
			_, hasLink := l.find(linkSecret, code)
			_, hasSession := l.find(sessionSecret, secret)
			_, hasCookie := l.find(cookieSecret, cookie)
			if hasLink != link || hasSession != session || hasCookie != session {
				t.Errorf("%s: link %v, session %v, cookie %v", when, hasLink, hasSession, hasCookie)
			}
		}
		time.Sleep(5*time.Minute - time.Second)
		want("before 5 minutes", true, true)
		time.Sleep(time.Second)
		want("after 5 minutes", false, true)
		time.Sleep(12*time.Hour - 5*time.Minute)
		want("after 12 hours", false, false)
	})
}

func TestLoginsAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var l logins
		for range maxLogins {
			if _, ok := l.newLink(grant{authorization: "header"}, "token"); !ok {
				t.Fatal("a link below the limit was rejected")
			}
		}
		if _, ok := l.newLink(grant{authorization: "header"}, "token"); ok {
			t.Error("a link above the limit was created")
		}
		if _, ok := l.newLink(grant{authorization: "another header"}, "token"); ok {
			t.Error("another spelling of the token got a link above the limit")
		}
		if _, ok := l.newLink(grant{authorization: "another header"}, "another token"); !ok {
			t.Error("the links of one token lock out another token")
		}
		time.Sleep(linkLifetime)
		if _, ok := l.newLink(grant{authorization: "header"}, "token"); !ok || len(l.secrets) != 1 {
			t.Errorf("%d secrets remain after the others have expired", len(l.secrets))
		}
	})
}
