package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// foundWithBacklog starts three members while the outbox of n1 has the file both.first. The inboxes of n2 and n3
// have the same id, so only one of them can register.
func foundWithBacklog(t *testing.T) (n1, n2, n3 *resident) {
	w := &world{Network: simnet.Of(t), t: t}
	key := keyring.NewKey(time.Now()).Secret()
	w.Host("n2")
	w.Host("n3")
	add := func(name, inbox string) *resident {
		settings := fmt.Sprintf(worldMember, name, "n1, n2, n3", 3)
		return w.add(name, key, strings.Replace(settings, "cluster: "+name, inbox, 1))
	}
	n1 = add("n1", "cluster: n1")
	mustDrop(t, n1.dir, "both.first", "first")
	time.Sleep(2 * time.Minute) // the limit of the hold does not count this time
	const inbox = "cluster: both, id: contested"
	n2 = add("n2", inbox)
	n3 = add("n3", inbox)
	w.awaitLeader(n1, n2, n3)
	return n1, n2, n3
}

func (r *resident) hasFirstFile() bool {
	_, err := os.Stat(filepath.Join(r.dir, "in", "both.first"))
	return err == nil
}

func TestEveryFounderGetsTheFirstFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		_, n2, n3 := foundWithBacklog(t)
		time.Sleep(15 * time.Second)
		late := n2
		if n2.network.Collectors.Registrations()[0].OK() {
			late = n3
		}
		late.stop()
		late.editSettings("contested", "late")
		late.start()
		time.Sleep(20 * time.Second) // less than the limit of the hold
		if !n2.hasFirstFile() || !n3.hasFirstFile() {
			t.Errorf("n2 has the file: %t; n3 has it: %t", n2.hasFirstFile(), n3.hasFirstFile())
		}
	})
}

func TestFounderThatCannotRegisterHoldsFilesForAMinute(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n1, n2, n3 := foundWithBacklog(t)
		time.Sleep(45 * time.Second)
		if got := fmt.Sprintf("%+v", n1.Spools()); !strings.Contains(got, "founding members") || n2.hasFirstFile() || n3.hasFirstFile() {
			t.Errorf("the file is not held: %s", got)
		}
		time.Sleep(30 * time.Second)
		if !n2.hasFirstFile() && !n3.hasFirstFile() {
			t.Errorf("the file is still held: %+v", n1.Spools())
		}
	})
}
