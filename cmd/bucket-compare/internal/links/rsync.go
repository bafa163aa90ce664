//go:build linux

package links

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// keepSSHOpen makes all runs of rsync share one ssh connection.
const keepSSHOpen = `ControlMaster auto
ControlPath ssh-control
ControlPersist yes
`

// startRsync starts sshd at the centre, and runs rsync at the site whenever files are waiting.
func startRsync(b *testbed, moreSSHConfig string) error {
	if err := b.StartSSHD(b.link.Centre, wan.CentreAddress+":22", moreSSHConfig); err != nil {
		return err
	}
	b.Go(func() error { return rsyncLoop(b) })
	return nil
}

// startRsyncWithBBR gives rsync the same conditions as the relay: an open connection and BBR.
func startRsyncWithBBR(b *testbed) error {
	if err := errors.Join(b.link.Site.UseBBR(b.Context), b.link.Centre.UseBBR(b.Context)); err != nil {
		return err
	}
	return startRsync(b, keepSSHOpen)
}

func rsyncLoop(b *testbed) error {
	for {
		select {
		case <-b.Context.Done():
			return nil
		case <-b.dropped:
		}
		if err := rsyncOnce(b); err != nil {
			return err
		}
	}
}

// rsyncOnce copies the waiting files and then removes them. That is faster on a distant link than
// --remove-source-files, which limits the number of files in flight.
func rsyncOnce(b *testbed) error {
	if b.copies {
		return b.RunLogged("rsync", b.Command(b.link.Site, "rsync", "-az", harness.RsyncShell,
			outboxDir+"/", wan.CentreAddress+":"+b.Path(inboxDir)+"/"))
	}
	entries, err := os.ReadDir(b.Path(outboxDir))
	if err != nil || len(entries) == 0 {
		return err
	}
	var list strings.Builder
	for _, e := range entries {
		fmt.Fprintln(&list, e.Name())
	}
	cmd := b.Command(b.link.Site, "rsync", "--times", "--compress", "--files-from=-", harness.RsyncShell,
		outboxDir+"/", wan.CentreAddress+":"+b.Path(inboxDir)+"/")
	cmd.Stdin = strings.NewReader(list.String())
	if err := b.RunLogged("rsync", cmd); err != nil {
		return err
	}
	for _, e := range entries {
		err = errors.Join(err, os.Remove(b.Path(outboxDir, e.Name())))
	}
	return err
}
