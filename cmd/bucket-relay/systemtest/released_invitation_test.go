package systemtest

import (
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Release 0.4.0 is the first with invitations, and writes no checksum.
func TestReleasedAndCurrentInvitationsAreInterchangeable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released, current, w := thirdRelease.binary(t), relayBinary(t), newWorld(t)
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	hub, key := w.member("hub"), w.networkKey("key")
	withKey(key, hub)
	hub.startReady()
	config := filepath.Join(w.dir, "invite.yaml")
	w.writeFile(config, "network: { key_file: '"+key+"' }\n")
	for _, bins := range [][2]string{{released, current}, {current, released}} {
		for _, kind := range [][]string{{"--collect", "shop"}, {"--member", "--config", config}} {
			var invitation []byte
			pollCommand(t, "an invitation", func() (bool, string) {
				var errs strings.Builder
				invite := hub.cliCommand(append([]string{"invite", "shop"}, kind...)...)
				invite.Path, invite.Stderr = bins[0], &errs
				invitation, err = invite.Output()
				return err == nil, errs.String()
			})
			dir := t.TempDir()
			args := []string{"join", "--config", filepath.Join(dir, "relay.yaml"), "--dir", dir, "--data-dir", filepath.Join(dir, "data"),
				"--user", me.Username, "--http", "127.0.0.1:0"}
			if kind[0] == "--member" {
				args = append(args, "--advertise", "127.0.0.1", "--raft", "127.0.0.1:0", "--gossip", "127.0.0.1:0")
			}
			join := exec.CommandContext(t.Context(), bins[1], args...)
			join.Stdin = strings.NewReader(string(invitation))
			if out, err := join.CombinedOutput(); err != nil {
				t.Errorf("%s joins with %s from %s: %v\n%s", bins[1], kind[0], bins[0], err, out)
			}
		}
	}
}
