package network

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func TestShortenRemovesSocketDetails(t *testing.T) {
	dial := &net.OpError{Op: "dial", Net: "tcp", Addr: &net.TCPAddr{IP: net.IPv6loopback, Port: 1}, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	one := fmt.Errorf("%w at n1: %w", httpapi.ErrNoNode, dial)
	got := shorten(errors.Join(one, errors.New("second")))
	want := fmt.Sprintf("%v at n1: %v", httpapi.ErrNoNode, syscall.ECONNREFUSED)
	if got.Error() != want+"; second" || !errors.Is(got, syscall.ECONNREFUSED) {
		t.Errorf("got %q, want %q and the second error on one line", got, want)
	}
}

func TestStoredMessagesAreRewordedForDisplay(t *testing.T) {
	machine, index := fsm.New(), uint64(0)
	apply := func(body fsm.Body) error {
		index++
		data, err := fsm.Command{ReqID: fmt.Sprint(index), Time: time.Now(), Body: body}.Encode()
		if err != nil {
			t.Fatal(err)
		}
		return machine.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: data}).(*fsm.Outcome).Err
	}
	if err := apply(fsm.CollectorPut{ID: "c", Cluster: "a", Node: "id-1", Address: "h", Port: 65535}); err != nil {
		t.Fatal(err)
	}
	later := time.Now().Add(time.Hour).UnixMilli()
	for want, body := range map[string]fsm.Body{
		"extracts the routing key":            fsm.ClusterPut{Name: "a", Mode: fsm.ModeKey},
		"this cluster's mode is all":          fsm.ClusterPut{Name: "a", Key: "x"},
		"of -1 ms is out of range":            fsm.ClusterPut{Name: "a", FailoverAfterMS: -1},
		"creator's name of 201 bytes":         fsm.TokenPut{Token: fsm.Token{ID: "t", Scopes: []string{"read"}, ExpiresMS: later, By: strings.Repeat("x", 201)}},
		"expire at 1970-01-01T00:00:00Z, but": fsm.TokenPut{},
		"from 65535 upward are in use at h":   fsm.CollectorPut{ID: "d", Cluster: "a", Node: "id-1", Address: "h", PortStart: 65535},
		"belongs to node name of id-1":        fsm.CollectorPut{ID: "c", Cluster: "a", Node: "id-2", Address: "h"},
	} {
		stored := apply(body)
		got := nameOwner(apierror.From(stored), func(id string) string { return "name of " + id })
		if got == nil || !strings.Contains(got.Error(), want) || !errors.Is(got, stored) {
			t.Errorf("stored error %q is shown as %q, want a message with %q", stored, got, want)
		}
	}
}

// A reload applies a collector's address.
func TestLoopbackRemedyNeedsNoRestart(t *testing.T) {
	if remedy := loopbackFault(fsm.Collector{ID: "c1"}, message.Of("n1")).Remedy; !strings.HasSuffix(remedy, "and reload") {
		t.Errorf("remedy: %s", remedy)
	}
}
