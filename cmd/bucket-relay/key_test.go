package main

import (
	"strings"
	"testing"
)

// Removing the old network key while a voter is stopped would lock that voter out.
func TestKeyStatusCountsStoppedVoters(t *testing.T) {
	members := `{"members":[{"name":"n2","state":"left","role":"voter","keys":["k:00000001"]},
		{"name":"n1","state":"alive","role":"leader","keys":["k:00000002","k:00000001"]},{"name":"gone","state":"left","role":"follower","keys":["k:00000001"]}]}`
	f := newFakeNode(t, map[string][]string{"GET /v1/members": {members}, "GET /v1/keys/dependents": {"{}"}})
	f.runAt(t, "key", "status").check(t, 1, "k:00000002  1 of 2 nodes; missing: n2", "k:00000001  2 of 2 nodes",
		"next: run 'bucket-relay key add FILE' with the network key k:00000002 on n2")
}

func TestKeyStatusAdvisesRemovalOnlyWithoutDependents(t *testing.T) {
	members := `{"members":[{"name":"n1","state":"alive","role":"leader","keys":["k:00000002","k:00000001"]}]}`
	for dependents, want := range map[string]string{
		`{}`: "run 'bucket-relay key remove' on n1",
		`{"sites":[{"name":"a","state":"unapproved"}]}`: "run 'bucket-relay key carry",
		`{"sites":[{"name":"a","state":"approved"}]}`:   "keep the old network key, and wait",
		`{"sites":[{"name":"a","state":"unsaved"}]}`:    "keep the old network key, and wait",
		`{"sites":[{"name":"a","state":"unnamed"}]}`:    "keep the old network key, and replace the tokens",
		`{"sites":[{"name":"a","state":"unrecorded"}]}`: "if the sites without a record are yours",
		`{"tokens":[{"id":"t","scopes":["read"]}]}`:     "keep the old network key, and replace the tokens",
		`{"tokens_error":"no leader"}`:                  "keep the old network key, and repeat",
	} {
		f := newFakeNode(t, map[string][]string{"GET /v1/members": {members}, "GET /v1/keys/dependents": {dependents}})
		if got := f.runAt(t, "key", "status"); got.code != 1 || !strings.Contains(got.out, "next: "+want) {
			t.Errorf("%s: %+v", dependents, got)
		}
	}
	f := newFakeNode(t, map[string][]string{"GET /v1/members": {members}, "GET /v1/keys/dependents": {"404 not-found"}})
	f.runAt(t, "key", "status").check(t, 1, "")
}

func TestReloadWarnsBeforeALockout(t *testing.T) {
	const site, token = `"sites":[{"name":"shop-1","state":"approved"}]`, `"tokens":[{"id":"t1","scopes":["read"]}]`
	for _, c := range []struct {
		lockout, command, warning string
		code, requests            int
	}{
		{site, "reload", "site shop-1", 2, 1}, {site, "reload --yes", "site shop-1", 0, 2}, {token, "reload", "token t1", 0, 2},
		{`"tokens":[{"id":"t1","site":"shop-2"}]`, "reload", "the invitation of shop-2", 2, 1},
	} {
		f := newFakeNode(t, map[string][]string{"POST /v1/reload": {`{"cancelled":true,"lockout":{` + c.lockout + `}}`, `{}`}})
		if got := f.runAt(t, strings.Fields(c.command)...); got.code != c.code || !strings.Contains(got.err, c.warning) || len(f.changes()) != c.requests {
			t.Errorf("%+v: %+v after %q", c, got, f.requests)
		}
	}
}

func TestKeyCarryWaitsForTheGossipOfTheLastMember(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"POST /v1/keys/carry": {"409 conflict", `{"key":"k:00000002"}`}})
	f.runAt(t, "key", "carry", "--before", "now").check(t, 0, "approved 0 sites for the network key k:00000002",
		"next: keep the old network key until 'bucket-relay key status --addr "+f.url+"' tells you to remove it")
}

func TestKeyStatusAfterARestart(t *testing.T) {
	const unheard = `{"name":"n2","state":"failed","role":"voter"}`
	for _, members := range []string{
		"",
		unheard + `,{"name":"n1","state":"alive","keys":["k:00000001"]}`,
		unheard + `,{"name":"n1","state":"alive","keys":["k:00000002","k:00000001"]}`,
	} {
		f := newFakeNode(t, map[string][]string{"GET /v1/members": {`{"members":[` + members + `]}`}, "GET /v1/keys/dependents": {"{}"}})
		got := f.runAt(t, "key", "status")
		blamesMember := strings.Contains(got.out, "missing") || strings.Contains(got.out, "without a key")
		if got.code != 1 || blamesMember || !strings.Contains(got.out, "next: repeat this command when") {
			t.Errorf("%s: %+v", members, got)
		}
	}
}
