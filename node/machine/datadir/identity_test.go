package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestIdentityBelongsToOneNetwork(t *testing.T) {
	dir := t.TempDir()
	k := mustOpen(t, dir, "a")
	for _, network := range []string{"", "x", "y"} {
		if err := k.Belongs(network); err != nil {
			t.Errorf("in no network yet, %q: %v", network, err)
		}
	}
	if err := k.Joined("x"); err != nil {
		t.Fatal(err)
	}
	if k.Belongs("") != nil || k.Belongs("x") != nil {
		t.Error("the node's own network is rejected")
	}
	if err := k.Belongs("y"); err == nil || !strings.Contains(err.Error(), "to another network (y)") {
		t.Errorf("another network: %v", err)
	}
	if again := mustOpen(t, dir, "a").Get(); again.NetworkID != "x" || again.NodeID != k.Get().NodeID {
		t.Errorf("read again: %+v", again)
	}
	k.file = NewFile(filepath.Join(filepath.Join(dir, "gone"), IdentityFile))
	if err := k.Joined("y"); err == nil || k.Get().NetworkID != "x" {
		t.Errorf("a network id that could not be stored took effect: %+v %v", k.Get(), err)
	}
}

func TestForgetMakesANewNode(t *testing.T) {
	dir := t.TempDir()
	k := mustOpen(t, dir, "a")
	if err := errors.Join(k.Joined("x"), os.MkdirAll(filepath.Join(dir, RaftDir, "snapshots"), 0o750)); err != nil {
		t.Fatal(err)
	}
	mustWrite(t, filepath.Join(dir, TableFile), "x")
	mustWrite(t, filepath.Join(dir, CollectorsFile), `{"version":1}`)
	if err := Forget(dir, "a"); err != nil {
		t.Fatal(err)
	}
	if again := mustOpen(t, dir, "a").Get(); again.NodeID == k.Get().NodeID || again.NetworkID != "" || again.Incarnation != 1 {
		t.Errorf("%+v, was %+v", again, k.Get())
	}
	for _, name := range []string{RaftDir, TableFile} {
		if _, err := os.Lstat(filepath.Join(dir, name)); !os.IsNotExist(err) {
			t.Errorf("%s is still there: %v", name, err)
		}
	}
	mustWrite(t, filepath.Join(dir, IdentityFile), "null")
	if _, err := OpenIdentity(dir, "a"); !errors.Is(err, ErrDamaged) {
		t.Errorf("null: %v", err)
	}
}

// A node that was killed while leaving cannot keep its id, because the network may already have
// removed that id.
func TestNodeKilledWhileLeavingGetsANewIdentity(t *testing.T) {
	dir := t.TempDir()
	k := mustOpen(t, dir, "a")
	if err := errors.Join(k.Joined("x"), os.MkdirAll(filepath.Join(dir, RaftDir), 0o750), k.SetLeaving(true), k.SetLeaving(false)); err != nil {
		t.Fatal(err)
	}
	id := k.Get()
	if same := mustOpen(t, dir, "a").Get(); same.NodeID != id.NodeID {
		t.Errorf("after a failed leave the identity is %+v, was %+v", same, id)
	}
	if err := k.SetLeaving(true); err != nil {
		t.Fatal(err)
	}
	if again := mustOpen(t, dir, "a").Get(); again.NodeID == id.NodeID || again.NetworkID != "" || again.Leaving {
		t.Errorf("the identity is %+v, was %+v", again, id)
	}
	if _, err := os.Lstat(filepath.Join(dir, RaftDir)); !os.IsNotExist(err) {
		t.Errorf("raft's state is still there: %v", err)
	}
}

func TestIdentityLastsAndIncarnationGrows(t *testing.T) {
	dir := t.TempDir()
	first, second := mustOpen(t, dir, "a").Get(), mustOpen(t, dir, "b").Get()
	if first.NodeID != second.NodeID || second.Incarnation != first.Incarnation+1 || second.Name != "b" {
		t.Errorf("%+v then %+v", first, second)
	}
	for _, damaged := range []string{"", "{", `{"node_id":""}`} {
		mustWrite(t, filepath.Join(dir, IdentityFile), damaged)
		if _, err := OpenIdentity(dir, "a"); !errors.Is(err, ErrDamaged) {
			t.Errorf("node.json %q: %v", damaged, err)
		}
	}
	if err := os.Remove(filepath.Join(dir, IdentityFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	if wiped := mustOpen(t, dir, "a").Get(); wiped.NodeID == first.NodeID || wiped.Incarnation != 1 {
		t.Errorf("after a wipe: %+v", wiped)
	}
}

func mustOpen(t *testing.T, dir, name string) *Keeper {
	t.Helper()
	k, err := OpenIdentity(dir, name)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func mustWrite(t *testing.T, file, content string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestDamagedIdentityNamesOneCause(t *testing.T) {
	for content, want := range map[string]string{"{": "is damaged (unexpected end of JSON input):", "{}": "is damaged (no node id):"} {
		path := filepath.Join(t.TempDir(), IdentityFile)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadIdentity(path); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", content, err, want)
		}
	}
}
