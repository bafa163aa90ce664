package backupcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/restore"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

const secrecy = "keep the archive secret and on another machine: it has the network key and your partners' credentials"

// NewBackup returns the command backup.
func NewBackup() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "backup",
		Short: "Back up a member, or recover a lost hub from its backup",
		Long: `Save or restore everything that the successor of a lost member needs: the
configuration, the network key, the table, the directories with their
permissions, and the systemd units of each and fetch with their credentials.
A backup has neither the files in outboxes and inboxes nor the history.`,
	}, newSave(), newRestore())
}

func newSave() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "save FILE|-",
		Short: "Save everything that a successor needs",
		Long: `Save a backup of the running member on this machine to FILE, or to standard
output if FILE is -. FILE is replaced atomically, and only you can read it.

The archive is a secret, and is not encrypted. Anyone who can read it controls
the network. FILE therefore cannot be in an outbox.`,
		Example: `  sudo bucket-relay backup save /backup/hub.tar.gz
  sudo bucket-relay backup save - | gpg --encrypt --recipient ops > hub.gpg`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.AnyFiles,
	}
	configPath := cli.ConfigPathFlag(cmd, "the member's configuration file", false)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		name := c.Args[0]
		if info, err := os.Lstat(name); err == nil && !info.Mode().IsRegular() {
			return fmt.Errorf("%s exists and is not a regular file; name a file, or - for standard output", name)
		}
		source, err := findSource(ctx, c.Node, configPath())
		if err != nil {
			return err
		}
		if name != restore.StandardStream {
			if source.Output, err = filepath.Abs(name); err != nil {
				return err
			}
		}
		archive, err := backup.Collect(source)
		if err != nil {
			return fmt.Errorf("nothing was saved: %w", err)
		}
		raw, err := archive.Encode()
		if err != nil {
			return fmt.Errorf("nothing was saved: %w", err)
		}
		if name == restore.StandardStream {
			fmt.Fprintln(c.Stderr, secrecy)
			_, err := console.Raw(c.Stdout).Write(raw)
			return err
		}
		if err := safepath.ReplaceFile(name, raw, 0o600, -1, -1); err != nil {
			return fmt.Errorf("nothing was saved: %w", err)
		}
		return c.Done("saved", name, fmt.Sprintf("%%s saved, %s: member %s with its table, %d files and directories, and %s\n%s",
			console.Bytes(int64(len(raw))), archive.Name, len(archive.Entries), console.Count(len(archive.Units), "further unit", "further units"), secrecy))
	})
}

// findSource checks that a configuration belongs to the member, and takes the member's snapshot.
func findSource(ctx context.Context, member *httpapi.Client, path string) (s backup.Source, err error) {
	if s.Config, err = cli.LoadConfigFile(path); err != nil {
		return s, err
	}
	if s.Config.File, err = filepath.Abs(s.Config.File); err != nil {
		return s, err
	}
	if s.Config.Kind() == config.KindStatic || len(s.Config.Network.Servers) > 0 {
		return s, errors.New("only a member has a backup; a site's next device needs 'bucket-relay invite NAME --replace', and a static node only its configuration")
	}
	if s.Config.File == setup.ServiceConfig {
		s.UnitDir = "/etc/systemd/system"
	}
	status, err := member.Status(ctx)
	if err != nil {
		return s, err
	}
	id, err := datadir.ReadIdentity(filepath.Join(s.Config.DataDir, datadir.IdentityFile))
	if err != nil || id.NodeID != status.NodeID {
		return s, errors.Join(fmt.Errorf("%s is not the data directory of %s; run the command on that member with its --config, and set BUCKET_RELAY_DATA_DIR if the file has no data_dir",
			s.Config.DataDir, status.Name), err)
	}
	if _, err := safepath.Stat(filepath.Join(s.Config.DataDir, datadir.TokenFile)); err == nil && s.Config.Security.KeyFile == "" {
		return s, fmt.Errorf("%s does not name the member's network key; set network.key_file in it", s.Config.File)
	}
	members, err := member.Members(ctx)
	if err != nil {
		return s, err
	}
	s.NodeID, s.Raft, s.Config.Name = id.NodeID, s.Config.Raft, status.Name
	for _, m := range members.Members {
		if m.NodeID == id.NodeID && m.Raft != "" {
			s.Raft = m.Raft
		}
	}
	var snapshot bytes.Buffer
	if err := member.SaveSnapshot(ctx, &snapshot); err != nil {
		return s, err
	}
	s.Snapshot = snapshot.Bytes()
	_, err = node.InspectSnapshot(&snapshot)
	return s, err
}
