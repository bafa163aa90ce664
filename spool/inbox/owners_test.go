package inbox

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func siteSender(name, node string) spool.Sender {
	return spool.Sender{Proof: spool.ProofToken, Token: name + node, Name: name, Node: node}
}

func mustOutboxID(t *testing.T, in *Inbox, id spool.SpoolID, from spool.Sender) spool.SpoolID {
	t.Helper()
	got, err := in.OutboxID(id, from, true)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func TestOutboxIDBelongsToItsFirstName(t *testing.T) {
	in, member := mustInbox(t, t.TempDir()), spool.Sender{Proof: spool.ProofMember}
	for name, tc := range map[string]struct {
		first, second spool.Sender
		isSame        bool
	}{
		"another site":         {siteSender("a", "1"), siteSender("b", "2"), false},
		"without certificates": {siteSender("a", ""), siteSender("b", ""), false},
		"a member's outbox":    {member, siteSender("b", "2"), false},
		"a site was first":     {siteSender("b", "2"), member, false},
		"a nameless token":     {siteSender("a", "1"), siteSender("", "2"), false},
		"a replaced device":    {siteSender("a", "1"), siteSender("A", "2"), true},
		"a renamed site":       {siteSender("a", "1"), siteSender("b", "1"), true},
		"two nameless tokens":  {siteSender("", "1"), siteSender("", "2"), true},
		"a new network key":    {spool.Sender{Proof: spool.ProofNone}, member, true},
	} {
		id := spool.NewSpoolID()
		want(t, name+": the first sender's id", mustOutboxID(t, in, id, tc.first), id)
		want(t, name+": the second sender has that id", mustOutboxID(t, in, id, tc.second) == id, tc.isSame)
	}
}

func TestOutboxAliasIsPrivateAndDurable(t *testing.T) {
	dir, b := filepath.Join(t.TempDir(), "in"), siteSender("b", "2")
	wantErr(t, "mkdir", os.Mkdir(dir, 0o750), nil)
	in := mustInbox(t, dir)
	mustOutboxID(t, in, testSpool, siteSender("a", "1"))
	mustPut(t, in, testID(1), "a", "text")
	alias := mustOutboxID(t, in, testSpool, b)
	for _, id := range []spool.SpoolID{testSpool, alias} {
		want(t, "a third site reaches the alias", mustOutboxID(t, in, id, siteSender("c", "3")) == alias, false)
	}
	mustClose(t, in)
	in = mustInbox(t, dir)
	want(t, "after a restart", mustOutboxID(t, in, testSpool, b), alias)

	wantErr(t, "replace the directory", errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o750)), nil)
	next, err := in.Follow(t.Context())
	wantErr(t, "follow", err, nil)
	defer mustClose(t, next)
	want(t, "in a new directory", mustOutboxID(t, next, testSpool, b), alias)

	_, err = Unavailable(os.ErrPermission).OutboxID(testSpool, b, true)
	wantErr(t, "an inbox that is not open", err, spool.ErrUnavailable)
}
