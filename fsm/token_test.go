package fsm

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
	"time"
)

func token(id string, life time.Duration) TokenPut {
	return TokenPut{Token{ID: id, Scopes: []string{"send:orders"}, MadeMS: noon.UnixMilli(), ExpiresMS: noon.Add(life).UnixMilli(), By: "n1"}}
}

func TestRevokedTokenIsInEveryTable(t *testing.T) {
	r := newReplica(t)
	r.must(nodePut("i", "n", 1), token("b", time.Hour), token("a", time.Hour), token("c", time.Hour))
	before := r.View()
	if before.Table.Index != 1 || before.Table.Revoked != nil {
		t.Errorf("a new token changes the table: %+v", before.Table)
	}
	r.must(TokenRevoke{"c"}, TokenRevoke{"a"})
	now := r.View()
	if want := []string{"a", "c"}; !slices.Equal(now.Table.Revoked, want) || now.Table.Index != r.index {
		t.Errorf("revoked %q at %d, want %q at %d", now.Table.Revoked, now.Table.Index, want, r.index)
	}
	if before.Tokens[0].Revoked {
		t.Error("an earlier view was modified")
	}
	if res := r.must(TokenRevoke{"a"}); res.Changed {
		t.Error("a repeated revocation reported a change")
	}
	r.mustFail(ErrNotFound, TokenRevoke{"d"})
	r.mustFail(ErrTaken, token("a", time.Hour))
	checkReplica(t, r)

	kept, err := EncodeTable(now.Table)
	if err != nil {
		t.Fatal(err)
	}
	if back, err := DecodeTable(golden(t, "table-revoked-v1.json", kept)); err != nil || !slices.Equal(back.Revoked, now.Table.Revoked) {
		t.Errorf("read from disk: %q, %v", back.Revoked, err)
	}
}

// A collector records its token, so that an operator who revokes the token can see which collectors
// it registered. An unknown token is not recorded.
func TestCollectorRecordsItsToken(t *testing.T) {
	r := newReplica(t)
	put := func(token string, want string, changed bool) {
		t.Helper()
		res := r.must(CollectorPut{ID: "c", Cluster: "orders", Node: "far", Address: "10.0.0.1", Port: 1, External: true, Token: token})
		if res.Collector.Token != want || res.Changed != changed {
			t.Errorf("registered with %q: %+v", token, res)
		}
	}
	put("a", "", true)
	if level := r.View().Level(); level != 0 {
		t.Errorf("level %d without a token", level)
	}
	r.must(token("a", time.Hour), token("b", time.Hour))
	put("a", "a", true)
	put("a", "a", false) // a heartbeat
	put("b", "b", true)
	checkReplica(t, r)

	var to bytes.Buffer
	if err := CopySnapshot(&to, bytes.NewReader(newReplica(t).snapshot()), Target{
		Index: 100, Collectors: r.View().Table.Clusters["orders"].Collectors, Beats: r.Beats(), Tokens: r.View().Tokens,
	}); err != nil {
		t.Fatal(err)
	}
	if v, _, err := ReadSnapshot(&to); err != nil || v.Table.Clusters["orders"].Collectors[0].Token != "b" {
		t.Errorf("the restore lost the collector's token: %+v, %v", v.Table.Clusters, err)
	}
}

func TestInvalidTokensAreRejected(t *testing.T) {
	r := newReplica(t)
	r.must(token("a", time.Hour))
	for name, change := range map[string]func(*Token){
		"already expired":    func(b *Token) { b.ExpiresMS = noon.UnixMilli() },
		"no id":              func(b *Token) { b.ID = "" },
		"no scope":           func(b *Token) { b.Scopes = nil },
		"too many scopes":    func(b *Token) { b.Scopes = slices.Repeat(b.Scopes, maxScopes+1) },
		"scope with a space": func(b *Token) { b.Scopes = []string{"read admin"} },
		"creator too long":   func(b *Token) { b.By = string(bytes.Repeat([]byte("x"), maxCreatorBytes+1)) },
	} {
		t.Run(name, func(t *testing.T) {
			b := token("b", time.Hour)
			change(&b.Token)
			r.mustFail(ErrInvalid, b)
		})
	}
}

func TestNewTokenDropsLongExpiredRecords(t *testing.T) {
	r := newReplica(t)
	r.must(token("old", time.Hour), token("older", time.Hour), TokenRevoke{"old"})
	at := func(after time.Duration, b Body) {
		t.Helper()
		if _, err := r.run(Command{ReqID: after.String(), Time: noon.Add(after), Body: b}); err != nil {
			t.Fatal(err)
		}
	}
	at(tokenRetention+time.Hour, token("late", 2*tokenRetention))
	if n := len(r.View().Tokens); n != 3 {
		t.Errorf("%d records 30 days after the expiry, want all 3", n)
	}
	at(tokenRetention+time.Hour+time.Second, token("later", 2*tokenRetention))
	v := r.View()
	if len(v.Tokens) != 2 || v.Table.Revoked != nil || v.Table.Index != r.index {
		t.Errorf("after more than 30 days: %+v, revoked %q at index %d", v.Tokens, v.Table.Revoked, v.Table.Index)
	}
	checkReplica(t, r)
}

// The golden file represents existing snapshots with tokens. snapshot-v1.bin represents those
// without tokens, as 0.2.0 has written them.
func TestSnapshotWithTokensMatchesGoldenFile(t *testing.T) {
	r := populatedReplica(t)
	if r.View().Level() != 0 {
		t.Error("a state without tokens must have level 0")
	}
	r.must(token("b", time.Hour), token("a", time.Hour), TokenRevoke{"b"})
	again := restored(t, golden(t, "snapshot-tokens-v1.bin", r.snapshot()), r.index)
	if got, want := again.View(), r.View(); !reflect.DeepEqual(got.Tokens, want.Tokens) || !slices.Equal(got.Table.Revoked, []string{"b"}) || got.Level() != LevelTokens {
		t.Errorf("restored %+v, revoked %q", got.Tokens, got.Table.Revoked)
	}
	checkReplica(t, again)
}

// Restoring an older snapshot must not make a revoked token valid again.
func TestCopiedSnapshotKeepsRevocations(t *testing.T) {
	r := newReplica(t)
	r.must(token("b", time.Hour), token("c", time.Hour), TokenRevoke{"c"})
	old := r.snapshot()
	r.must(token("a", time.Hour), TokenRevoke{"a"}, TokenRevoke{"b"})
	now := r.View().Tokens
	now[2].Revoked = false // only the snapshot has this revocation
	var to bytes.Buffer
	if err := CopySnapshot(&to, bytes.NewReader(old), Target{Index: 100, Tokens: now}); err != nil {
		t.Fatal(err)
	}
	v, _, err := ReadSnapshot(&to)
	if want := []string{"a", "b", "c"}; err != nil || !slices.Equal(v.Table.Revoked, want) {
		t.Errorf("revoked %q, %v, want %q", v.Table.Revoked, err, want)
	}
}

// A node that supports LevelTokens but not LevelCollectorTokens stops when it receives a
// registration with a token, or a snapshot with such a collector. The registration stays in the log
// even after the collector is gone, so the level must not fall.
func TestCollectorTokenRaisesTheLevelPermanently(t *testing.T) {
	r := newReplica(t)
	put := CollectorPut{ID: "c", Cluster: "orders", Node: "far", Address: "10.0.0.1", Port: 1, External: true}
	r.must(token("a", time.Hour), put)
	if cmd, state := (Command{Body: put}).Level(), r.View().Level(); cmd != 0 || state != LevelTokens {
		t.Errorf("without the collector's token: command %d, state %d", cmd, state)
	}
	before := r.snapshot()
	put.Token = "a"
	r.must(put, CollectorDelete{ID: "c"})
	var copied bytes.Buffer
	if err := CopySnapshot(&copied, bytes.NewReader(before), Target{Index: 100, ByToken: r.View().ByToken}); err != nil {
		t.Fatal(err)
	}
	taken, _, err := ReadSnapshot(&copied)
	if err != nil {
		t.Fatal(err)
	}
	for name, level := range map[string]int{
		"command": Command{Body: put}.Level(), "state": r.View().Level(),
		"restored": restored(t, r.snapshot(), r.index).View().Level(), "after an older snapshot": taken.Level(),
	} {
		if level != LevelCollectorTokens {
			t.Errorf("%s: level %d, want %d", name, level, LevelCollectorTokens)
		}
	}
	checkReplica(t, r)
}
