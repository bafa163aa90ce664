package connectorcmd

import (
	"errors"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

func TestEachPrintsNoLineForARepeatedRejection(t *testing.T) {
	r := each.Result{Name: "a", Outcome: each.Retry, Why: "denied"}
	first := resultText(r)
	if r.IsRepeat = true; first == "" || resultText(r) != "" {
		t.Errorf("got %q and then %q", first, resultText(r))
	}
}

func TestUnparsableProxyVariableStopsS3(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "shop:secret%@127.0.0.1:3128")
	if _, err := new(s3Flags).config("s3://bucket"); !errors.Is(err, proxy.ErrSetting) {
		t.Errorf("each --to: %v", err)
	}
}
