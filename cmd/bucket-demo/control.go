package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	managerAddrVar     = "BUCKET_DEMO_ADDR"
	managerAddrDefault = "http://127.0.0.1:10093"
)

// managerHandler serves the manager's API and the route of the destroy command, with protection against
// DNS rebinding and cross-origin requests from web pages.
func managerHandler(m *manager.Manager, l layout) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", m.Handler())
	mux.Handle("POST /nodes/{name}/destroy", &destroyer{layout: l, manager: m})
	return requireIPHost(http.NewCrossOriginProtection().Handler(mux))
}

func newStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "List the demo's processes",
		Long: `List the demo's processes. A "waiting" process has crashed and will be restarted.
A "stopped" process was stopped on request. RESTARTS counts restarts after a crash,
and EXIT shows how the process last exited.`,
		Example: `  bucket-demo status
  bucket-demo status --json`,
		Args:              args(cobra.NoArgs),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	return managerCommand(cmd, func(cmd *cobra.Command, c *manager.Client, _ []string) error {
		list, err := c.List(cmd.Context())
		if err != nil {
			return err
		}
		return printProcesses(cmd.OutOrStdout(), *asJSON, list)
	})
}

func newStartCmd() *cobra.Command {
	return changeCommand(manager.Start, &cobra.Command{
		Use:   "start NAME… | all",
		Short: "Start stopped processes",
		Long: `Start processes that are not running. A crashed process starts immediately, without
the usual delay.`,
		Example: `  bucket-demo start n2
  bucket-demo start all`,
	})
}

func newStopCmd() *cobra.Command {
	return changeCommand(manager.Stop, &cobra.Command{
		Use:   "stop NAME… | all",
		Short: "Stop processes",
		Long: `Stop processes with SIGTERM, followed by SIGKILL after five seconds, and wait for
them to exit. They stay stopped until you start them. 'all' stops the processes in
reverse start order.`,
		Example: `  bucket-demo stop n2
  bucket-demo stop all`,
	})
}

func newRestartCmd() *cobra.Command {
	return changeCommand(manager.Restart, &cobra.Command{
		Use:   "restart NAME… | all",
		Short: "Stop processes and start them again",
		Example: `  bucket-demo restart n2
  bucket-demo restart all`,
	})
}

func newKillCmd() *cobra.Command {
	return changeCommand(manager.Kill, &cobra.Command{
		Use:     "kill NAME… | all",
		Short:   "Kill processes to simulate a crash",
		Long:    `Kill processes with SIGKILL to simulate a crash. They restart after three seconds.`,
		Example: `  bucket-demo kill n2`,
	})
}

func newLogs() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "logs NAME [--stdout | --stderr] [--follow]",
		Short: "Show the output of a process",
		Long: `Show the last 256 KiB of a process's output, including output from before a restart.
With --follow, keep printing new output until the demo stops or you press Ctrl-C.`,
		Example: `  bucket-demo logs n2
  bucket-demo logs n2 --stderr --follow`,
		Args:              args(cobra.ExactArgs(1)),
		ValidArgsFunction: completeNames,
	}
	stdout := cmd.Flags().Bool("stdout", false, "show only standard output")
	stderr := cmd.Flags().Bool("stderr", false, "show only standard error")
	follow := cmd.Flags().BoolP("follow", "f", false, "keep printing new output")
	return managerCommand(cmd, func(cmd *cobra.Command, c *manager.Client, args []string) error {
		stream := "log"
		switch {
		case *stdout && *stderr:
			return usageError{errors.New("cannot combine --stdout and --stderr; omit both to see all output")}
		case *stdout:
			stream = "stdout"
		case *stderr:
			stream = "stderr"
		}
		log, err := c.Log(cmd.Context(), args[0], stream, *follow)
		if err != nil {
			return err
		}
		defer func() { _ = log.Close() }()
		_, err = io.Copy(cmd.OutOrStdout(), log)
		if *follow && cmd.Context().Err() != nil {
			return nil // Ctrl-C is the normal way to end --follow
		}
		return err
	})
}

// changeCommand makes cmd request change for each named process, in order. It continues after a
// rejected request, and prints the changed processes.
func changeCommand(change string, cmd *cobra.Command) *cobra.Command {
	cmd.Args = args(cobra.MinimumNArgs(1))
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		names, directive := completeNames(cmd, args, prefix)
		return append(names, manager.All), directive
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	return managerCommand(cmd, func(cmd *cobra.Command, c *manager.Client, names []string) error {
		var list []manager.Process
		var failed []error
		for _, name := range names {
			changed, err := c.Change(cmd.Context(), change, name)
			list = append(list, changed...)
			failed = append(failed, err)
			if _, refused := errors.AsType[*httpapi.Problem](err); err != nil && !refused {
				break // the remaining requests would fail too
			}
		}
		if len(list) > 0 {
			failed = append(failed, printProcesses(cmd.OutOrStdout(), *asJSON, list))
		}
		return errors.Join(failed...)
	})
}

// managerCommand adds the --addr flag to cmd and makes it call do with a manager client.
func managerCommand(cmd *cobra.Command, do func(*cobra.Command, *manager.Client, []string) error) *cobra.Command {
	addr := cmd.Flags().String("addr", cmp.Or(os.Getenv(managerAddrVar), managerAddrDefault),
		"address of the demo's process manager, as host:port or URL ($"+managerAddrVar+")")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		client, err := manager.NewClient(*addr)
		if err != nil {
			return usageError{err}
		}
		err = do(cmd, client, args)
		switch {
		case errors.Is(err, manager.ErrUnreachable):
			return fmt.Errorf("%w\nStart the demo with 'bucket-demo up', or set its address with --addr or %s", err, managerAddrVar)
		case errors.Is(err, manager.ErrNotManager):
			return fmt.Errorf("%w\nSet --addr or %s to the demo's process manager (port 10093 plus --shift)", err, managerAddrVar)
		}
		return err
	}
	return cmd
}

// completeNames provides shell completion for process names. The timeout is short because the
// shell waits for the result.
func completeNames(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), time.Second)
	defer cancel()
	var names []string
	if client, err := manager.NewClient(cmd.Flag("addr").Value.String()); err == nil {
		list, _ := client.List(ctx) // no names if the demo is not running
		for _, p := range list {
			names = append(names, cobra.CompletionWithDesc(p.Name, string(p.State)))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// printProcesses prints processes as a table, or as JSON in the format of the API.
func printProcesses(w io.Writer, asJSON bool, list []manager.Process) error {
	if asJSON {
		enc := json.NewEncoder(w)
		enc.SetIndent("", "  ")
		return enc.Encode(map[string][]manager.Process{"processes": list})
	}
	columns := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(columns, "NAME\tSTATE\tPID\tRESTARTS\tSINCE\tEXIT")
	for _, p := range list {
		pid := "-"
		if p.PID != 0 {
			pid = fmt.Sprint(p.PID)
		}
		since := time.Since(p.Since).Round(time.Second)
		fmt.Fprintf(columns, "%s\t%s\t%s\t%d\t%s\t%s\n", p.Name, p.State, pid, p.Restarts, since, cmp.Or(p.Exit, "-"))
	}
	return columns.Flush()
}
