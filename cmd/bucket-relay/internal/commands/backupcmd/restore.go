package backupcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup/restore"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// probeTimeout limits the wait for each member of the saved network.
const probeTimeout = 2 * time.Second

// survivorWait exceeds the interval at which the members of a small network dial a lost member.
const survivorWait = 6 * time.Second

// rejoinAdvice lists the cases in which a node that rejoins would wait forever.
const rejoinAdvice = `It takes the current table from the other members, and is ready when they have added it. If that does not happen:
  - At a new address, correct advertise, set network.join to another member, and restart the node.
  - If the network key was replaced after the backup, run 'bucket-relay key add FILE' with another member's key file,
    and then 'bucket-relay key remove'.
  - If the network had only two members, the other may have no quorum; see 'bucket-relay recover --help'.
  - If all members are lost, stop every restored node, move this node's data directory away, and restore with --alone.
`

// lossAdvice lists the steps after a restore that continues from the table of the backup.
const lossAdvice = `Later changes are lost. Once the node runs:
  - Repeat each later 'bucket-relay sites revoke'. Until then, those devices have access again.
  - When the sites have returned, run 'bucket-relay sites adopt'. It lists later invitations and changes of rights.
    Files of mode all wait up to a minute for the sites, and then until the listed sites are adopted.
  - If the network key was replaced after the backup, the sites stay silent. Run 'bucket-relay key add FILE' with the
    new network key, and then 'bucket-relay key remove'.
`

// aloneAdvice continues lossAdvice for a network that had other members.
const aloneAdvice = `  - Restore each other member with --rejoin, or run 'bucket-relay remove NAME' here if it gets no successor.
    If a member returns with its data directory instead, run 'bucket-relay rejoin' there.
`

// restored is the JSON output of backup restore.
type restored struct {
	Name    string    `json:"name"`
	Network string    `json:"network"`
	Saved   time.Time `json:"saved"`
	backup.Result
	Units    []string        `json:"units,omitempty"`
	Next     []string        `json:"next,omitempty"` // the commands that start the node and the units
	Started  *launch.Started `json:"started,omitempty"`
	DryRun   bool            `json:"dry_run,omitempty"`
	Warnings []string        `json:"warnings,omitempty"`

	startCommand     string // set with Started
	mayBeUnreachable bool   // the node advertises an address that this machine does not have
}

func (r *restored) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// restoreFlags holds the flags of backup restore.
type restoreFlags struct {
	backup.Options
	alone, start bool
	user         string
}

func newRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE|- [--start]",
		Short: "Make this machine the successor of a lost member",
		Long: `Restore a lost member from its backup. This machine needs that member's address,
and the sites then reconnect by themselves. The command changes nothing if a
user or a mount is missing, or if a file is in the way.

If the network had other members, give --rejoin if one of them still exists, or
--alone if all are lost. Restore only a backup that you trust, because it names
the paths to write.`,
		Example: `  sudo bucket-relay backup restore hub.tar.gz --start
  sudo bucket-relay backup restore hub.tar.gz --dry-run`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.AnyFiles,
	}
	var f restoreFlags
	cmd.Flags().BoolVar(&f.start, "start", false, "start the node and the units of each and fetch")
	cmd.Flags().BoolVar(&f.DryRun, "dry-run", false, "do all checks of the restore, and change nothing")
	cmd.Flags().BoolVar(&f.Rejoin, "rejoin", false, "omit the table, because other members still have it")
	cmd.Flags().BoolVar(&f.alone, "alone", false, "continue the network, because all its members are lost")
	cmd.Flags().BoolVar(&f.Force, "force", false, "replace existing files, keeping each as FILE.bak; skip read-only files, and the checks for mounts and running members")
	cmd.Flags().StringVar(&f.user, "user", "", "give the node, its directories and its units to this user (default: the user of the saved name)")
	cli.NoCompletion(cmd, "user")
	return cli.LocalCommand(cmd, f.run)
}

func (f *restoreFlags) run(ctx context.Context, c *cli.Call) error {
	if f.Rejoin && f.alone {
		return cli.Usage(errors.New("give either --rejoin or --alone"))
	}
	archive, err := readArchive(c)
	if err != nil {
		return err
	}
	if archive, err = f.applyUser(archive); err != nil {
		return err
	}
	table, err := offline.InspectSnapshot(bytes.NewReader(archive.Snapshot))
	if err != nil {
		return err
	}
	membersErr := f.checkMembers(ctx, c.Stderr, archive.Manifest, table.Nodes)
	options := f.Options
	options.DryRun = f.DryRun || membersErr != nil // a check on a spare machine finds the running member, and needs the other results too
	out := restored{Name: archive.Name, Network: table.NetworkID, Saved: archive.Saved, Units: archive.Units, DryRun: f.DryRun}
	out.Result, err = archive.Restore(options)
	switch {
	case membersErr != nil && err == nil && f.DryRun:
		return fmt.Errorf("%w\nThe archive is complete, and this machine can take its files", membersErr)
	case membersErr != nil || errors.Is(err, backup.ErrCannotRestore):
		return errors.Join(membersErr, err)
	case err != nil:
		return fmt.Errorf("%w\nRemove the cause and repeat the command before you start the node", err)
	}
	for _, path := range out.Skipped {
		out.warn("%s is read-only and differs from the backup, so the node gets it as it is", path)
	}
	err = f.finish(ctx, archive, &out)
	err = cmp.Or(cli.Show(c, out, nil, f.print), err)
	for _, warning := range out.Warnings {
		fmt.Fprintln(c.Stderr, "warning:", warning)
	}
	return err
}

func (f *restoreFlags) applyUser(archive backup.Archive) (backup.Archive, error) {
	if f.user == "" {
		return archive.ForUser(nil)
	}
	user, err := userdb.Lookup(f.user)
	if err != nil {
		return archive, cli.Usage(fmt.Errorf("--user: %w", err))
	}
	return archive.ForUser(user)
}

func readArchive(c *cli.Call) (backup.Archive, error) {
	if c.Args[0] == restore.StandardStream {
		return backup.Decode(c.Stdin)
	}
	file, err := safepath.Open(c.Args[0])
	if err != nil {
		return backup.Archive{}, err
	}
	defer func() { _ = file.Close() }() // only read
	return backup.Decode(file)
}

// checkMembers prevents two networks with one id, as far as this machine can detect the other one.
func (f *restoreFlags) checkMembers(ctx context.Context, progress io.Writer, self backup.Manifest, members []offline.SnapshotNode) error {
	if f.Rejoin {
		return nil
	}
	var others []string
	for _, m := range members {
		if m.NodeID != self.NodeID {
			others = append(others, m.Name)
		}
	}
	if len(others) > 0 && !f.alone {
		return cli.Usage(fmt.Errorf("the network had other members (%s); add --rejoin if any of them still exists, or --alone if all are lost; nothing was changed\n"+
			"If the remaining members have no leader, see 'bucket-relay recover --help' first", strings.Join(others, ", ")))
	}
	if f.Force {
		return nil
	}
	fmt.Fprintln(progress, "checking that no member of the network is still running")
	dialer := net.Dialer{Timeout: probeTimeout}
	for _, m := range members {
		if conn, err := dialer.DialContext(ctx, "tcp", m.HTTP); err == nil {
			_ = conn.Close() // nothing was sent
			return fmt.Errorf("member %s may still be running, because %s accepts connections; stop it, or add --force if that is another program; nothing was changed", m.Name, m.HTTP)
		}
	}
	wait, cancel := context.WithTimeout(ctx, survivorWait)
	defer cancel()
	if host := self.AwaitSurvivor(wait); host != "" {
		return fmt.Errorf("another member may still be running, because %s tries to reach %s; use --rejoin, or add --force if that is another program; nothing was changed", host, self.Name)
	}
	if ctx.Err() != nil {
		return errors.New("interrupted; nothing was changed")
	}
	return nil
}

func (f *restoreFlags) print(w io.Writer, r restored) {
	list := func(label string, paths []string) {
		for _, path := range paths {
			fmt.Fprintf(w, "%-10s %s\n", label, path)
		}
	}
	list("directory", r.Created)
	list("file", r.Written)
	list("old file", r.Backups)
	list("kept", r.Kept)
	list("unit", r.Units)
	saved := r.Saved.Local().Format(view.ExpiryLayout)
	if r.DryRun {
		fmt.Fprintf(w, "\nThis would restore the member %s as of %s. Nothing was changed.\n", r.Name, saved)
		return
	}
	fmt.Fprintf(w, "\nThe member %s is restored as of %s.\n", r.Name, saved)
	isReady := r.Started != nil && r.Started.Ready
	if !f.Rejoin {
		fmt.Fprint(w, lossAdvice)
	} else if !isReady {
		fmt.Fprint(w, rejoinAdvice)
	}
	if f.alone {
		fmt.Fprint(w, aloneAdvice)
	}
	if isReady && r.mayBeUnreachable {
		fmt.Fprintln(w, "The node is ready, but its sites may be unable to reach it.")
	} else if isReady {
		fmt.Fprintf(w, "The node is ready, and its sites reconnect by themselves. Its page is at %s\n", r.Started.Page)
	}
	if s := r.Started; s != nil && s.PID != 0 {
		fmt.Fprintf(w, "The node runs in the background as process %d, and does not start at boot. It logs to %s\n", s.PID, s.Log)
		fmt.Fprintf(w, "To stop the node, kill that process. Start it again with:\n  %s\n", r.startCommand)
	}
	if len(r.Next) > 0 {
		fmt.Fprintf(w, "To finish, run:\n  %s\n", strings.Join(r.Next, "\n  "))
	}
}
