package userdb

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

// fakeNameService replaces getent and id.
func fakeNameService(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for name, script := range map[string]string{"id": "echo 70513 70600", "getent": `case "$*" in
'passwd CORP\dana' | 'passwd 70001') echo 'dana@corp:*:70001:70513:Dana:/home/corp/dana:/bin/sh' ;;
'passwd 4294967296' | 'passwd --help') echo 'root:x:0:0::/root:/bin/sh' ;;
'passwd no-id') echo 'no-id:*::70513:::' ;;
'passwd short') echo short ;;
'passwd failing' | 'passwd 70003') exit 1 ;;
'group domain users' | 'group 70513') echo 'domain users:*:70513:' ;;
*) exit 2 ;;
esac`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLookupAsksTheNameService(t *testing.T) {
	fakeNameService(t)
	dana := User{Name: "dana@corp", UID: 70001, GID: 70513, Groups: []int{70513, 70600}, Home: "/home/corp/dana"}
	for name, want := range map[string]User{`CORP\dana`: dana, "70001": dana, "70002": {Name: "70002", UID: 70002, GID: 70002, IsUnlisted: true}} {
		if got, err := Lookup(name); err != nil || !reflect.DeepEqual(got, &want) {
			t.Errorf("%s: got %+v (%v), want %+v", name, got, err, want)
		}
	}
	if gid, err := LookupGroup("domain users"); gid != 70513 || err != nil {
		t.Errorf("group: got %d, %v", gid, err)
	}
	if known, unknown := GroupName(70513), GroupName(70514); known != "domain users" || unknown != "" {
		t.Errorf("got the group names %q and %q", known, unknown)
	}
}

func TestLookupDistinguishesAnUnknownNameFromAFailure(t *testing.T) {
	fakeNameService(t)
	for name, isUnknown := range map[string]bool{"nosuch": true, "": true, "-1": true, "--help": true, "4294967295": true, "4294967296": true,
		"no-id": false, "short": false, "failing": false, "70003": false} {
		if got, err := Lookup(name); err == nil || errors.Is(err, ErrUnknown) != isUnknown {
			t.Errorf("%q: got %+v, %v", name, got, err)
		}
	}
}

func TestLookupWorksWithoutGetent(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for name, want := range map[string]error{"root": nil, "70002": nil, "nosuch": ErrUnknown} {
		if _, err := Lookup(name); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
}

func TestOperatorIsNeverRoot(t *testing.T) {
	fakeNameService(t)
	t.Setenv("DOAS_USER", "")
	for name, isOperator := range map[string]bool{`CORP\dana`: true, "root": false, "nosuch": false, "": false} {
		t.Setenv("SUDO_USER", name)
		if got := Operator(); (got != nil) != isOperator {
			t.Errorf("%q: got %+v", name, got)
		}
	}
}
