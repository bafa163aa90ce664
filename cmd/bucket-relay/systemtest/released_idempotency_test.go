package systemtest

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// In 0.3.0, all senders share one set of idempotency keys. In the current version, each token has
// its own set. A file that 0.3.0 published must still be recognized when it is retried after the
// upgrade.
func TestReleasedIdempotencyKeySurvivesTheUpgrade(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	n := w.member("n1", w.netInbox("c1", "c"))
	withKey(w.networkKey("key"), n)
	n.bin = secondRelease.binary(t)
	n.startReady()
	n.awaitListed("c1")
	_, first := n.newToken("--send", "c")
	_, second := n.newToken("--send", "c")
	listed, _ := n.cli("collectors")
	client, address := n.httpsClient(), regexp.MustCompile(`127[.0-9]+:\d+`).FindString(listed)
	put := func(token, key string, want int) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "https://"+address+"/"+key, strings.NewReader("hello"))
		if err != nil {
			t.Fatal(err)
		}
		req.Close = true
		req.SetBasicAuth("", token)
		req.Header.Set("Idempotency-Key", key)
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("idempotency key %s: status %d, want %d", key, resp.StatusCode, want)
		}
	}
	put(first, "before", http.StatusCreated)
	n.stop()
	n.bin = ""
	n.startReady()
	put(first, "before", http.StatusOK)
	put(first, "after", http.StatusCreated)
	put(second, "after", http.StatusCreated)
	put(second, "after", http.StatusOK)
	n.stop()
}
