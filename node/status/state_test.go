package status

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// The certificate expires while the node runs for months without a reload.
func TestExpiringCertificateIsLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log nodetest.Log
		s := NewState("test", slog.New(slog.NewTextHandler(&log, nil)))
		cert := &x509.Certificate{DNSNames: []string{"relay.example.com"}, NotBefore: time.Now(), NotAfter: time.Now().Add(90 * 24 * time.Hour)}
		s.SetConfig(config.Config{Security: config.Security{HTTPS: config.HTTPS{Certificate: &tls.Certificate{Leaf: cert}}}})
		go s.WarningLoop(t.Context())
		for day := range 92 {
			want := 0
			if day > 76 {
				want = 1 // the warning that it will expire
			}
			if day > 90 {
				want = 2 // and the warning that it has expired
			}
			if logged := log.Count("relay.example.com"); logged != want {
				t.Fatalf("on day %d the log mentions the certificate %d times, want %d", day, logged, want)
			}
			synctest.Sleep(24 * time.Hour)
		}
		if issues := s.issues(health.Subject{}, ""); !strings.Contains(fmt.Sprint(issues), "expired on ") {
			t.Errorf("got the issues %v", issues)
		}
	})
}

func TestFailureOfAReloadKeepsItsCauseWhenAnotherEnds(t *testing.T) {
	var s State
	failures := []health.Failure{{Cause: "inbox a"}, {Cause: "inbox b"}}
	s.SetFailures(failures)
	before := s.issues(health.Subject{}, "")
	s.SetFailures(failures[1:])
	if after := s.issues(health.Subject{}, ""); after[0].Cause != before[1].Cause || after[0].Cause == before[0].Cause {
		t.Errorf("got %+v and then %+v", before, after)
	}
}
