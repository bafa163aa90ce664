package transfer

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The test is not parallel, because it measures the allocations of the process.
func TestThreatResponseOfAnInboxHasABoundedCost(t *testing.T) {
	tier.NoRace(t)
	const costPerByte, fixedCost = 2, 8 << 20
	fill := func(document, entry string) string {
		return fmt.Sprintf(document, strings.Repeat(entry+",", (maxResponseBytes-200)/len(entry+","))+entry) + "\n"
	}
	batch := func(body string) error {
		_, err := decodeResults(strings.NewReader(body), maxBatchParts)
		return err
	}
	compact := func(body string) error {
		_, err := decodeCompactResults(strings.NewReader(body), make([]link.Offer, 1))
		return err
	}
	rejection := func(body string) error {
		x := exchange{resp: &http.Response{StatusCode: http.StatusServiceUnavailable, Body: io.NopCloser(strings.NewReader(body))}}
		return x.rejection()
	}
	receipt := func(body string) error {
		_, err := parseReceipt(http.StatusCreated, []byte(body))
		return err
	}
	matches := func(body string) error {
		_, err := decodeMatches([]byte(body), nil)
		return err
	}
	problem := fill(`{"status":503,"code":"busy","structures":{"a":{"node":"a","reason":[{"step":{"args":[%s]}}]}}}`, "{}")
	for _, c := range []struct {
		name   string
		decode func(body string) error
		body   string
		want   string
	}{
		{"problems of a batch", batch, strings.Repeat(problem, 64), "limit of 16384 bytes of memory"},
		{"more results than files", compact, fill(`{"listed":[%s]}`, "0") + strings.Repeat(`{"status":503}`+"\n", 30_000), "results for 1 files"},
		{"a problem", rejection, problem, "limit of 16384 bytes of memory"},
		{"a receipt", receipt, fill(`{%s}`, `"id":0`), "cannot unmarshal"},
		{"matches", matches, fill(`{"files":[%s]}`, "0"), "cannot unmarshal"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := c.decode(c.body)
		runtime.ReadMemStats(&after)
		allocated := int(after.TotalAlloc - before.TotalAlloc)
		t.Logf("%s: %d KiB allocate %d KiB", c.name, len(c.body)>>10, allocated>>10)
		if allocated > costPerByte*len(c.body)+fixedCost {
			t.Errorf("%s allocates too much", c.name)
		}
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %.200v, want %q", c.name, err, c.want)
		}
	}
}

func TestLargestProblemOfAFileFits(t *testing.T) {
	t.Parallel()
	p := httpapi.Problemf(spool.ErrName, "%s", strings.Repeat("<", spool.MaxPathBytes))
	step := message.Format("run %s", message.RunOnMember("sites set", message.Site("shop")).With("--send", message.Cluster("a")))
	p.Structures = httpapi.Structures{p.Detail: {Node: "hub", Reason: step, Remedy: step}}
	line := encodeResults([]spool.Result{{Err: p}})
	if err := httpapi.CheckResponse(line, p, maxProblemMemory/4); err != nil {
		t.Error(err)
	}
	if got, err := decodeResult(line); err != nil || !errors.Is(got.Err, spool.ErrName) {
		t.Errorf("got %v, %v", got.Err, err)
	}
}

func TestLongErrorPageOfAProxyNamesNoLimit(t *testing.T) {
	t.Parallel()
	page := "<html>" + strings.Repeat("<br>", 10_000)
	if p := readProblem(&http.Response{StatusCode: http.StatusBadGateway}, []byte(page)); p.Detail != "" {
		t.Errorf("got %v", p)
	}
}
