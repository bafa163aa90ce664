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

func TestRateIsShownInAFittingUnit(t *testing.T) {
	for rate, want := range map[int64]string{1000: "1 KB/s", 64_500: "64.5 KB/s", 1e6: "1 MB/s"} {
		if got := rateText(rate); got != want {
			t.Errorf("rateText(%d) = %q, want %q", rate, got, want)
		}
	}
}
