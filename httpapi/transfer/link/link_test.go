package link

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func TestEndpointOf(t *testing.T) {
	const address = "10.0.0.1:1"
	for _, c := range []struct {
		network, node string
		external      bool
		want          Endpoint
	}{
		{"net", "n", false, Endpoint{Address: address, Network: "net", Collector: "a"}},
		{"net", "n", true, Endpoint{Address: address, Node: "n"}},
		{"net", "", true, Endpoint{Address: address, Node: NoNode}},
		{"", "n", false, Endpoint{Address: address}},
	} {
		c.want.TableID = "a"
		if got := EndpointOf(c.network, fsm.Collector{ID: "a", Node: c.node, Address: "10.0.0.1", Port: 1, External: c.external}); got != c.want {
			t.Errorf("network %q, node %q, external %t: got %+v, want %+v", c.network, c.node, c.external, got, c.want)
		}
	}
}

func TestErrorText(t *testing.T) {
	for want, e := range map[string]*Error{
		"unreachable: connection refused (10.0.0.7:10089)": {Code: CodeUnreachable, Detail: "connection refused", Address: "10.0.0.7:10089"},
		"507 full: the disk is full":                       {Status: 507, Code: "full", Detail: "the disk is full"},
		"source":                                           {Code: CodeSource},
	} {
		if got := e.Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestErrorOfAForeignErrorIsUnknown(t *testing.T) {
	if e := ErrorOf(io.ErrClosedPipe); e.Outcome != Unknown || !errors.Is(e, io.ErrClosedPipe) {
		t.Errorf("got %v with the outcome %v, want unknown and the cause", e, e.Outcome)
	}
	want := &Error{Outcome: Refused}
	if got := ErrorOf(fmt.Errorf("wrapped: %w", want)); got != want {
		t.Errorf("got %v, want the wrapped error", got)
	}
}

func TestDescribeIsOneSentenceWithOneCause(t *testing.T) {
	const addr = "10.0.0.7:10089"
	for want, e := range map[string]*Error{
		"inbox a did not respond in time":                           {Code: CodeNoAnswer, Detail: "no response for 5s", Address: addr},
		"inbox a stopped reading the request, or the link is down":  {Outcome: Unknown, Code: CodeStalled, Address: addr},
		"delivery to inbox a failed: connection closed":             {Code: CodeCut, Detail: "connection closed", Address: addr},
		"delivery to inbox a failed: the name exists (name-taken)":  {Status: 422, Code: "name-taken", Detail: "The name exists"},
		"delivery to inbox a failed: the response was HTTP 502":     {Status: 502, Code: "http"},
		"inbox a is unreachable at 10.0.0.7:10089 (name not found)": {Code: CodeUnreachable, Detail: "name not found", Address: addr},
	} {
		if got := e.Describe(message.Collector("a", "")).String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
