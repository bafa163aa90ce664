package instance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func TestWorkDirIsFoundInTheArguments(t *testing.T) {
	for args, want := range map[string]string{
		"start-invitation --dir /dev/shm/a -- cat": "/dev/shm/a",
		"--dir=/run/a start-invitation -- cat":     "/run/a",
		"start-invitation -- convert --dir /etc/a": "",
		"start-invitation --dir":                   "",
	} {
		if got := workDirOf(strings.Fields(args)); got != want {
			t.Errorf("%s: got %q", args, got)
		}
	}
}

func TestMissingWorkDirIsCreatedPrivately(t *testing.T) {
	p := NewPlan(service.Instance{Command: service.Worker, Name: "a"}, service.Definition{User: userdb.ByID(os.Geteuid())})
	dir := filepath.Join(t.TempDir(), "new", "encoding")
	if _, err := p.OpenOrCreate(dir); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("got %v, %v", info, err)
	}
}

func TestGraceBeyondARebootGetsANote(t *testing.T) {
	for grace, notes := range map[time.Duration]int{30 * time.Minute: 0, time.Hour: 1} {
		var p Plan
		p.NoteGrace(grace)
		if len(p.Notes) != notes {
			t.Errorf("%s: got %q", grace, p.Notes)
		}
	}
}
