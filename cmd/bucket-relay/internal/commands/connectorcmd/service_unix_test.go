//go:build unix

package connectorcmd

import (
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/sftp"
)

func execute(t *testing.T, cmd *cobra.Command, args ...string) (stderr string, _ error) {
	t.Helper()
	var printed strings.Builder
	cmd.SetArgs(args)
	cmd.SetOut(io.Discard)
	cmd.SetErr(&printed)
	err := cmd.ExecuteContext(t.Context())
	return printed.String(), err
}

func TestServiceFlagsRejectMistakes(t *testing.T) {
	for flags, want := range map[string]string{
		"--start --stop": "cannot be combined", "--start --once": "--once cannot", "--allow /opt": "--allow needs --start",
		"--start --host-key x": "needs an sftp://", "--stop": "--out is missing",
	} {
		if got, err := execute(t, NewFetch(), strings.Fields("s3://b/ "+flags)...); !cli.IsUsage(err) || !strings.Contains(got, want) {
			t.Errorf("%s: %s", flags, got)
		}
	}
}

func TestCheckRunsNoCommand(t *testing.T) {
	inbox := t.TempDir()
	nodetest.MustWrite(t, inbox+"/a", "a")
	if got, err := execute(t, NewEach(), inbox, "--"+checkFlag, "--", "touch", inbox+"/ran"); err != nil {
		t.Fatal(got)
	}
	if got, _ := filepath.Glob(inbox + "/[a-z]*"); !slices.Equal(got, []string{inbox + "/a"}) {
		t.Errorf("the inbox has %q", got)
	}
	if got, err := execute(t, NewEach(), inbox, "--"+checkFlag, "--ordered", "--", "true"); err == nil || !strings.Contains(got, "not numbered") {
		t.Errorf("--ordered: %s", got)
	}
}

// The service would copy each file into its scratch directory, and then delete both.
func TestStartRefusesAPathThatItWouldLeaveRelative(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	nodetest.MustWrite(t, "archive", "")
	for target, want := range map[string]string{"archive": dir + "/archive", ".": dir} {
		got, err := execute(t, NewEach(), "in", "--start", "--", "cp", "{}", target)
		if !cli.IsUsage(err) || !strings.Contains(got, "sudo bucket-relay each in --start -- cp '{}' "+want+"\n") {
			t.Errorf("%s: %s", target, got)
		}
	}
}

func TestCheckListsABucket(t *testing.T) {
	s := remotetest.FakeS3(t, t.TempDir())
	s.Put(t, "a", "a")
	for url, isValid := range map[string]bool{s.S3.URL: true, "s3://missing/": false} {
		if got, err := execute(t, NewFetch(), url, "--endpoint", s.S3.Endpoint, "--out", t.TempDir(), "--"+checkFlag); (err == nil) != isValid {
			t.Errorf("%s: %v: %s", url, err, got)
		}
	}
}

func TestOnlyAVouchedHostKeyIsAccepted(t *testing.T) {
	cfg, dir := remotetest.FakeSFTP(t, t.TempDir()).SFTP, t.TempDir()
	known, err := sftp.ScanHostKey(t.Context(), cfg, "")
	if err != nil || !known.IsTrusted {
		t.Fatal(known, err)
	}
	other := knownhosts.Line([]string{known.Address}, remotetest.NewKey(t, dir+"/key").PublicKey())
	cfg.KnownHosts = dir + "/own"
	for _, c := range []struct{ own, stored, flag, want string }{
		{stored: known.KnownHosts},
		{own: known.KnownHosts, stored: other},
		{stored: other, flag: known.Fingerprint},
		{want: "is unknown"},
		{stored: other, want: "differs from its known host key"},
		{own: "@revoked " + known.KnownHosts, stored: known.KnownHosts, flag: known.Fingerprint, want: "is revoked"},
	} {
		nodetest.MustWrite(t, cfg.KnownHosts, c.own)
		nodetest.MustWrite(t, dir+"/stored", c.stored)
		key, err := sftp.ScanHostKey(t.Context(), cfg, dir+"/stored")
		if err == nil {
			err = (&serviceFlags{hostKey: c.flag}).confirmHostKey(t.Context(), &cli.Call{}, key)
		}
		isAccepted := c.want == "" && err == nil && key.KnownHosts == known.KnownHosts
		isRejected := c.want != "" && err != nil && strings.Contains(err.Error(), c.want)
		if !isAccepted && !isRejected {
			t.Errorf("%+v: %+v, %v", c, key, err)
		}
	}
}
