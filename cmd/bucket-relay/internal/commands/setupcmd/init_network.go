package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
)

// networkFlags holds the flags with which init describes the network.
type networkFlags struct {
	expect  int
	join    []string
	keyFile string
	modes   modeFlag
}

func addNetworkFlags(cmd *cobra.Command) *networkFlags {
	f := &networkFlags{}
	flags := cmd.Flags()
	flags.IntVar(&f.expect, "bootstrap-expect", 0, "number of members that form a new network; must be the same on all of them")
	flags.StringSliceVar(&f.join, "join", nil, "comma-separated `members`, as host or host:port of gossip; may include this node")
	flags.StringVar(&f.keyFile, "key-file", "", "copy the network key from this `file` instead of creating one")
	f.modes.addTo(cmd)
	cli.GroupFlags(cmd, "Flags for the network", "bootstrap-expect", "join", "key-file", "mode")
	cli.NoCompletion(cmd, "bootstrap-expect", "join")
	cli.CompleteFlag(cmd, "key-file", cli.AnyFiles)
	return f
}

// invitation returns the network key and the seeds.
func (f *networkFlags) invitation() (inv setup.Invitation, _ error) {
	for _, seed := range f.join {
		if seed = strings.TrimSpace(seed); seed != "" {
			inv.Seeds = append(inv.Seeds, seed)
		}
	}
	switch {
	case f.expect != 0 && len(inv.Seeds) == 0:
		return inv, cli.Usage(errors.New("--bootstrap-expect needs --join with the members, such as --join n1,n2,n3"))
	case f.keyFile == "" && len(inv.Seeds) > 0:
		return inv, cli.Usage(errors.New("--join needs --key-file, because all members share one network key\n" +
			"Copy network.key from a member. For a new network, create it once with '(umask 077; bucket-relay key new > network.key)'"))
	case f.keyFile == "":
		inv.Keys = keyring.NewKey(time.Now()).Secret()
		return inv, nil
	case keyring.MayHaveSecret(f.keyFile):
		return inv, cli.Usage(errors.New("--key-file takes the name of a file, and not the network key itself"))
	}
	keys, err := readKeyFile(f.keyFile)
	if installed := installedKeyFile(); errors.Is(err, fs.ErrNotExist) && installed != "" {
		return inv, cli.Usage(fmt.Errorf("--key-file: %w; this machine is already configured, and has its network key in %s", err, installed))
	}
	if err != nil {
		return inv, cli.Usage(fmt.Errorf("--key-file: %w", err))
	}
	inv.Keys = keys.Secret()
	return inv, nil
}

// installedKeyFile returns the key file of the machine's node, or "".
func installedKeyFile() string {
	cfg, _ := cli.LoadConfigFile("") // without a valid configuration, there is no hint
	return cfg.Security.KeyFile
}

func readKeyFile(path string) (keyring.File, error) {
	path, err := setup.ExpandDir(path)
	if err != nil {
		return keyring.File{}, err
	}
	file, err := os.Open(path)
	if err != nil {
		return keyring.File{}, err
	}
	defer func() { _ = file.Close() }() // only read
	raw, err := io.ReadAll(io.LimitReader(file, setup.MaxBytes))
	if err != nil {
		return keyring.File{}, err
	}
	keys, err := keyring.ParseFile(string(config.DecodeBOM(raw)))
	if err != nil {
		return keys, fmt.Errorf("%s: %w", path, err)
	}
	return keys, nil
}

// findState points the plan to the data directory of the member that this machine already has, unless the flags
// choose a directory. A member in the home of the user behind sudo keeps running as that user.
func (m *machine) findState(ctx context.Context, p *setup.Plan) {
	if p.DataDir != "" || p.State().IsMember() {
		return
	}
	if !p.LacksSettings() {
		_, dir := config.ReadLocation(p.ConfigFile, func(string) string { return "" })
		if dir != "" && p.HasKeyOf(setup.ReadState(dir)) { // an earlier run has found it
			p.DataDir = dir
		}
		return
	}
	state, user := setup.FindUnconfigured()
	if !state.IsMember() {
		return
	}
	if m.force && !p.HasKeyOf(state) {
		return
	}
	p.DataDir = state.Dir
	if user == nil || m.user != "" {
		return
	}
	p.Owner = user
	if p.ConfigFile == setup.ServiceConfig {
		m.useService = launch.PlanService(ctx, p, true, m.start)
		p.IsUserChosen = false // as in a repeated run
	}
}

// checkStopped rejects a node that runs outside the service, if it would miss the configuration or block the service.
func (m *machine) checkStopped(ctx context.Context, p setup.Plan) error {
	isFirstRun := p.LacksSettings() && !m.force
	mustBeStopped := isFirstRun || m.useService
	if m.dryRun || !mustBeStopped {
		return nil
	}
	if unit, _ := service.Local().State(ctx); unit.IsRunning && p.ConfigFile == setup.ServiceConfig { // --start restarts it
		return nil
	}
	state := p.State()
	if !preflight.IsLocked(filepath.Join(state.Dir, datadir.LockFile)) {
		return nil
	}
	return fmt.Errorf("the node %s still runs in %s, and not as the service; nothing was changed\n"+
		"Stop its 'bucket-relay start' with Ctrl-C or SIGTERM, and repeat this command. No file is lost in the meantime", console.Printable(state.Name), state.Dir)
}

// keepLine is the command that configures a member which start has run with flags alone.
const keepLine = service.Sudo + "bucket-relay init --bootstrap-expect 3 --join n1,n2,n3 --key-file network.key --start"

// keepAdvice says how to configure such a member.
func keepAdvice(s setup.State) string {
	return fmt.Sprintf("To keep the identity and state of %s, stop it, and give init the flags that you gave to start, as in:\n  %s", console.Printable(s.Name), keepLine)
}

// explainOtherKey adds the choices to [setup.ErrOtherKey].
func explainOtherKey(err error, p setup.Plan) error {
	const force = "To set that state aside and become a new node, add --force, which deletes nothing"
	s := p.State()
	switch {
	case !s.IsMember():
		return fmt.Errorf("%w; nothing was changed\n%s.\nTo keep the state, start the node once with --key-file, and give init the same file", err, force)
	case p.IsKeyNew:
		return fmt.Errorf("%w; nothing was changed\nA new network key would cut %s off from its network. %s\n%s", err, console.Printable(s.Name), keepAdvice(s), force)
	}
	return fmt.Errorf("%w; nothing was changed\nGive the key file that has the network key %s. If the network has replaced that network key, start the node once with the new file.\n%s", err, s.Key, force)
}
