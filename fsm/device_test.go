package fsm

import (
	"errors"
	"testing"
	"time"
)

func TestGrantHasOneDevice(t *testing.T) {
	s := newState()
	at := time.UnixMilli(1000)
	apply := func(body Body) error {
		_, err := s.apply(s.tableIndex+1, Command{Time: at, Body: body})
		return err
	}
	grant := Grant{Token: "a", Site: "shop", Scopes: []string{"send:sales"}, LifetimeMS: 1000}
	changed := grant
	changed.Revision = 1
	first := Device{Node: "first", Fingerprint: "f"}
	next := Device{Node: "next", Fingerprint: "f"}
	for _, step := range []struct {
		name string
		body Body
		err  error
		want Device
	}{
		{"record", TokenPut{Token{ID: "a", Scopes: grant.Scopes, ExpiresMS: 2000}}, nil, Device{}},
		{"no grant", DevicePut{Token: "a", Device: first}, ErrNotFound, Device{}},
		{"grant", GrantPut{[]Grant{grant}}, nil, Device{}},
		{"no node", DevicePut{Token: "a"}, ErrInvalid, Device{}},
		{"first use", DevicePut{Token: "a", Device: first}, nil, first},
		{"rival", DevicePut{Token: "a", Device: next}, ErrTaken, first},
		{"same node without a fingerprint", DevicePut{Token: "a", Device: Device{Node: "first"}}, nil, first},
		{"change of rights", GrantPut{[]Grant{changed}}, nil, first},
		{"return", DevicePut{Token: "a", Device: next, Previous: "first"}, nil, next},
	} {
		err := apply(step.body)
		if got, _ := findGrant(s.grants, "a"); !errors.Is(err, step.err) || got.Device != step.want {
			t.Fatalf("%s: got %+v, %v; want %+v, %v", step.name, got.Device, err, step.want, step.err)
		}
	}
	if s.minLevel != LevelDevices {
		t.Errorf("the state has level %d", s.minLevel)
	}
}

func TestReservedNodeNamesItsInvitation(t *testing.T) {
	const token = "0123456789abcdef"
	if got := InvitationOf(ReservedNode(token)); got != token {
		t.Errorf("got %q", got)
	}
	for _, node := range []string{"", "00000000-", "00000000-0123-8abc-9def-456789abcdef", "10000000-0123-8000-8000-456789abcdef"} {
		if got := InvitationOf(node); got != "" {
			t.Errorf("node %q has the invitation %q", node, got)
		}
	}
}
