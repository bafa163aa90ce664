package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// machineState lists the entries that stay in place at a Reset.
var machineState = []string{
	LockFile, TokenFile, LocalTokenFile, // each start renews them
	CopiesDir, DirectoriesFile, FormersFile, OutboxesFile, StraysFile, PausesFile, // they protect unsent files
	ArchivesDir,
	ResetFile, PreviousDir, InheritedFile, ServedFile,
}

func TestResetDecidesAboutEveryEntry(t *testing.T) {
	for _, name := range namesInCode(t, "files.go", `^[A-Z].*(File|Dir)$`) {
		name = strings.TrimSuffix(name, "/")
		if slices.Contains(nodeState, name) == slices.Contains(machineState, name) {
			t.Errorf("%s must be in either nodeState or machineState", name)
		}
	}
}

const previousIdentity = `{"node_id": "old"}`

func mustRequestReset(t *testing.T, r Reset) (dir string) {
	t.Helper()
	dir = t.TempDir()
	files := map[string]string{ResetFile: string(r.Encode()), CopiesDir: "queued"}
	for _, name := range nodeState {
		files[name] = previousIdentity
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestInterruptedResetContinuesAndDeletesNothing(t *testing.T) {
	for _, failing := range []string{RaftDir, SitesFile, IdentityFile} {
		r := Reset{Name: "hub", PreviousID: "old", Dir: "first", FormsNetwork: true, Inherited: []string{"ledger"}}
		dir := mustRequestReset(t, r)
		inTheWay := filepath.Join(r.Destination(dir), failing)
		if err := os.MkdirAll(filepath.Join(inTheWay, "entry"), 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Apply(dir); err == nil {
			t.Fatalf("%s was moved", failing)
		}
		if err := os.RemoveAll(inTheWay); err != nil {
			t.Fatal(err)
		}
		r, _ = ReadReset(dir)
		if isApplied, err := r.Apply(dir); err != nil || !isApplied {
			t.Fatalf("after %s: %t, %v", failing, isApplied, err)
		}
		if moved := presentNodeState(r.Destination(dir)); !slices.Equal(moved, nodeState) {
			t.Errorf("set aside: %v", moved)
		}
		var left []string
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			left = append(left, e.Name())
		}
		if !slices.Equal(left, []string{CopiesDir, InheritedFile, PermitFile, PreviousDir}) {
			t.Errorf("left: %v", left)
		}
	}
}

func TestResetSparesARestoredNode(t *testing.T) {
	r := Reset{Name: "hub", PreviousID: "another", Dir: "first"}
	dir := mustRequestReset(t, r)
	if isApplied, err := r.Apply(dir); err != nil || isApplied || !HasNodeState(dir) {
		t.Errorf("got %t, %v", isApplied, err)
	}
}

func TestResetStaysInTheDataDirectory(t *testing.T) {
	if _, err := ReadReset(mustRequestReset(t, Reset{Name: "hub", Dir: "../.."})); err == nil {
		t.Error("the request was accepted")
	}
}
