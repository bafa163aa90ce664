package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
)

// readyWait is how long service install waits for a node that responds but is not ready. Its network may be unreachable.
const readyWait = 10 * time.Second

// NewService returns the command service, which only Windows needs.
func NewService() *cobra.Command {
	install := &cobra.Command{
		Use:        "install",
		SuggestFor: []string{"start", "upgrade"},
		Short:      "Install or upgrade the service, and start it",
		Long: `Copy this program to Program Files, and run the configured node as a service
that starts at boot. 'bucket-relay join --start' does the same for a new node.
To upgrade, run this command with the new version.`,
		Example: "  bucket-relay service install",
	}
	remove := &cobra.Command{
		Use:        "remove",
		SuggestFor: []string{"uninstall", "delete"},
		Short:      "Stop and remove the service, and keep all files",
		Long: `Stop and remove the service. The command deletes no file, and lists what stays.
'bucket-relay service install' continues with the files that still wait.`,
		Example: "  bucket-relay service remove",
	}
	parent := &cobra.Command{Use: "service", Short: "Install, upgrade or remove the service on Windows", Hidden: !service.IsBuiltIn}
	return cli.ParentCommand(parent, cli.LocalCommand(install, installService), cli.LocalCommand(remove, removeService))
}

func checkServiceCommand() error {
	if !service.IsBuiltIn {
		return cli.Usage(errors.New("this command is only for Windows; here the package installs, upgrades and removes the service"))
	} else if !service.IsAdmin() {
		return errors.New("run the command " + service.AsAdmin)
	}
	return nil
}

func installService(ctx context.Context, c *cli.Call) error {
	if err := checkServiceCommand(); err != nil {
		return err
	}
	node, err := cli.InspectNode(ctx, setup.ServiceConfig)
	if errors.Is(err, setup.ErrNotConfigured) {
		return explainNotConfigured(err, setup.ServiceConfig, "")
	} else if err != nil {
		return err
	}
	how := launch.Options{UseService: true, Offline: true, ReadyWait: readyWait}
	started, err := launch.Start(ctx, setup.Plan{HTTP: node.Config.HTTP}, setup.Result{Config: node.Config}, how)
	return cli.Show(c, started, err, printStarted)
}

// removedService is the JSON output of service remove.
type removedService struct {
	Left    []string `json:"left"`    // directories
	Waiting []string `json:"waiting"` // describes the undelivered files
}

func removeService(ctx context.Context, c *cli.Call) error {
	if err := checkServiceCommand(); err != nil {
		return err
	}
	if !service.Local().IsInstalled(ctx) {
		return errors.New("the service is not installed")
	}
	out := removedService{Left: []string{filepath.Dir(service.Paths().Program), filepath.Dir(setup.ServiceConfig)}, Waiting: []string{}}
	if node, err := cli.InspectNode(ctx, setup.ServiceConfig); err != nil {
		out.Waiting = append(out.Waiting, "The configuration cannot be read, so any outbox may have undelivered files.")
	} else {
		var running httpapi.Spools
		if client, _, err := launch.Connect(ctx, node); err == nil {
			running, _ = client.Spools(ctx) // without them, every outbox is reported
			client.Close()
		}
		for _, u := range node.Config.Uploaders {
			if text := describeUndelivered(u.Dir(), running.Spools); text != "" {
				out.Waiting = append(out.Waiting, text)
			}
		}
		out.Left = append(out.Left, node.Dirs()...)
	}
	return cli.Show(c, out, service.Remove(ctx), func(w io.Writer, out removedService) {
		for _, path := range out.Left {
			fmt.Fprintf(w, "kept     %s\n", path)
		}
		for _, text := range out.Waiting {
			fmt.Fprintf(w, "waiting  %s\n", text)
		}
		fmt.Fprintf(w, "\nThe service was removed. %s still has the token, the archives and the queued copies.\n"+
			"To continue with the files that wait, run %s.\n", out.Left[1], cli.Suggest("service", "install"))
	})
}
