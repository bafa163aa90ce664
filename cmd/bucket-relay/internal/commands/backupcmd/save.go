package backupcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup/restore"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
	"github.com/bucket-relay/bucket-relay/node/status/backupcheck"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

const secrecy = "keep the archive secret and on another machine: it has the network key and your partners' credentials"

// NewBackup returns the command backup.
func NewBackup() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "backup",
		Short: "Back up a member, or recover a lost hub from its backup",
		Long: `Save or restore a member's configuration, network key, table, directories and
services. A backup has neither the history nor the files in outboxes and inboxes.`,
	}, newSave(), newRestore())
}

func newSave() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "save FILE|-",
		Short: "Save everything that a successor needs",
		Long: `Save a backup of the running member on this machine to FILE, or to standard
output if FILE is -. Keep the backup secret: it is not encrypted, and anyone who
can read it controls the network.`,
		Example: `  sudo bucket-relay backup save hub.tar.gz
  sudo bucket-relay backup save - | gpg --encrypt --recipient ops > hub.gpg`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.AnyFiles,
	}
	configPath := cli.ConfigPathFlag(cmd, "the member's configuration file", false)
	return cli.ConfiguredNodeCommand(cmd, func() (config.Config, error) { return loadMember(configPath()) }, save)
}

// loadMember reads the configuration of a member.
func loadMember(path string) (config.Config, error) {
	// The backup does not depend on the advertised address, because the running member reports it.
	cfg, _, err := loadWithAdvertise("localhost", config.Overrides{}, func(flags config.Overrides) (config.Config, error) {
		return config.Load(path, os.Getenv, flags)
	})
	switch {
	case err != nil:
		return cfg, err
	case cfg.File == "":
		return cfg, cli.Usage(errors.New("--config FILE is required"))
	case cfg.Kind() == config.KindStatic || len(cfg.Network.Servers) > 0:
		return cfg, errors.New("only a member has a backup; a site's next device needs 'bucket-relay invite NAME --replace', and a static node only its configuration")
	}
	cfg.File, err = filepath.Abs(cfg.File)
	return cfg, err
}

// loadWithAdvertise loads a configuration. If that is valid only with the flag --advertise, as in a container, it
// uses host for the flag and reports needsFlag.
func loadWithAdvertise(
	host string, flags config.Overrides, load func(config.Overrides) (config.Config, error),
) (_ config.Config, needsFlag bool, _ error) {
	cfg, err := load(flags)
	if err == nil {
		return cfg, false, nil
	}
	flags.Advertise = &host
	if cfg, flagErr := load(flags); flagErr == nil {
		return cfg, true, nil
	}
	return cfg, false, err
}

func save(ctx context.Context, c *cli.Call, cfg config.Config) error {
	name := c.Args[0]
	if err := checkOutput(c, name, cfg); err != nil {
		return err
	}
	source, err := findSource(ctx, c.Node, cfg)
	if err != nil {
		return err
	}
	archive, err := backup.Collect(source)
	if err != nil {
		return fmt.Errorf("nothing was saved: %w", err)
	}
	raw, err := archive.Encode()
	if err != nil {
		return fmt.Errorf("nothing was saved: %w", err)
	}
	if err := writeOutput(c, name, raw); err != nil {
		return fmt.Errorf("nothing was saved: %w", err)
	}
	for _, dir := range archive.OmittedRecords {
		fmt.Fprintf(c.Stderr, "warning: the record of %s is too large for a backup, so a restored member would ask whether to send all its files again\n", dir)
	}
	if err := record(ctx, c.Node, archive, cfg); err != nil {
		fmt.Fprintf(c.Stderr, "warning: the backup is complete, but the member has not recorded it, and may advise another one: %s\n", cli.Explain(err))
	}
	if name == restore.StandardStream {
		fmt.Fprintln(c.Stderr, secrecy)
		return nil
	}
	return c.Done("saved", name, fmt.Sprintf("%%s saved, %s: member %s with its table, %d files and directories, and %s\n%s",
		console.Bytes(int64(len(raw))), archive.Name, len(archive.Entries),
		console.Count(len(archive.Units), "further unit", "further units"), secrecy))
}

// checkOutput rejects an output from which the archive could reach others.
func checkOutput(c *cli.Call, name string, cfg config.Config) error {
	var spools []string
	for _, outbox := range cfg.Uploaders {
		spools = append(spools, outbox.Spool, outbox.Dir())
	}
	for _, inbox := range cfg.Collectors {
		spools = append(spools, inbox.Spool)
	}
	if name == restore.StandardStream {
		return c.ProtectOutput(spools...)
	}
	if info, err := os.Lstat(name); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s exists and is not a regular file; name a file, or - for standard output", name)
	}
	return cli.CheckSecretPath(name, spools...)
}

// writeOutput writes the archive. A nil error means that it is durable, unless the output is a pipe.
func writeOutput(c *cli.Call, name string, raw []byte) error {
	if name != restore.StandardStream {
		return safepath.ReplaceFile(name, raw, 0o600, -1, -1)
	}
	if _, err := console.Raw(c.Stdout).Write(raw); err != nil {
		return err
	}
	if file := c.OutputFile(); file != nil {
		return file.Sync()
	}
	return nil
}

// record sends the member what an archive has, so that it can report later changes.
func record(ctx context.Context, member *httpapi.Client, a backup.Archive, cfg config.Config) error {
	described, err := backupcheck.Describe(a.Snapshot, cfg.Security.Keys, a.Saved)
	if err != nil {
		return err
	}
	return member.RecordBackup(ctx, described)
}

// findSource checks that a configuration belongs to the member, and takes the member's snapshot.
func findSource(ctx context.Context, member *httpapi.Client, cfg config.Config) (backup.Source, error) {
	s := backup.Source{Config: cfg}
	if s.Config.File == setup.ServiceConfig {
		s.UnitDir = service.UnitDir
	}
	const remedy = "run the command on the member's machine, as root or the node's user, with its --config; set BUCKET_RELAY_DATA_DIR if the file has no data_dir"
	id, err := datadir.ReadIdentity(filepath.Join(cfg.DataDir, datadir.IdentityFile))
	if err != nil {
		return s, fmt.Errorf("%s is not the data directory of a member that this user can back up (%w); %s", cfg.DataDir, err, remedy)
	}
	status, err := member.Status(ctx)
	if err != nil {
		return s, err
	}
	if id.NodeID != status.NodeID {
		return s, fmt.Errorf("%s is not the data directory of %s, which listens on %s; %s", cfg.DataDir, status.Name, member.Addr(), remedy)
	}
	if _, err := safepath.Stat(filepath.Join(s.Config.DataDir, datadir.TokenFile)); err == nil && s.Config.Security.KeyFile == "" {
		return s, fmt.Errorf("%s does not name the member's network key; set network.key_file in it", s.Config.File)
	}
	members, err := member.Members(ctx)
	if err != nil {
		return s, err
	}
	s.NodeID = id.NodeID
	s.Raft = s.Config.Raft
	s.Config.Name = status.Name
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
	_, err = offline.InspectSnapshot(&snapshot)
	return s, err
}
