package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const serviceName = "bucket-relay.service"

// Action is the way in which a node gets a change.
type Action string

// The actions.
const (
	Reload  Action = "reload"
	Restart Action = "restart"
	Stopped Action = "stopped" // the node does not respond, and reads the change at its next start or reload
)

// Update brings a change to the node of this machine.
type Update struct {
	Action   Action
	Files    []string         // that the change writes or removes
	Node     *httpapi.Client  // nil while the node does not respond
	Reloaded httpapi.Reloaded // set by Apply

	change *setup.Change
}

// PlanUpdate finds the node and chooses the action. It changes nothing. The caller must call [Update.Close].
func PlanUpdate(ctx context.Context, change *setup.Change) (*Update, error) {
	files, restart, err := change.Files()
	if err != nil {
		return nil, err
	}
	u := &Update{Action: Stopped, Files: files, change: change}
	if u.connect(ctx) == nil {
		u.Action = Reload
	}
	if change.Unit == nil {
		return u, nil
	}
	pid, err := systemctl(ctx, "show", "--value", "--property=MainPID", serviceName)
	if err == nil && pid != "0" && (restart || u.Node == nil || !reaches(pid, change.Next.WritableDirs())) {
		u.Action = Restart
	} else if err == nil && u.Node != nil && change.NewOwner != nil {
		err = errors.New("the node was started without systemd, and must be stopped before its user changes")
	}
	if err != nil {
		u.Close()
		return nil, err
	}
	return u, nil
}

// reaches reports whether the sandbox of a running process has opened all directories that exist. It may be older
// than the drop-in.
func reaches(pid string, dirs []string) bool {
	return !slices.ContainsFunc(dirs, func(dir string) bool {
		outside, err := os.Stat(dir)
		if err != nil {
			return false
		}
		path := "/proc/" + pid + "/root" + dir
		inside, err := os.Stat(path)
		return errors.Is(err, os.ErrNotExist) || err == nil && (!os.SameFile(inside, outside) || isReadOnly(path) && !isReadOnly(dir))
	})
}

// Close releases the connection to the node.
func (u *Update) Close() {
	if u.Node != nil {
		u.Node.Close()
		u.Node = nil
	}
}

func (u *Update) connect(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	u.Close()
	cfg := u.change.Config
	u.Node, _, err = connectLocal(ctx, u.change.LocalAddress(), cfg.DataDir, cfg.Security.KeyFile != "")
	return err
}

// Apply makes the change, and reloads or restarts the node. It returns once the node responds. The function
// "explain" completes an error after which nothing has changed.
func (u *Update) Apply(ctx context.Context, explain func(error) error) (grants []setup.Grant, err error) {
	ctx = context.WithoutCancel(ctx) // an interrupt must not leave the services stopped
	if u.change.NewOwner != nil {
		units, stopErr := stopUnits(ctx)
		defer func() { err = errors.Join(err, forUnits(ctx, "start", units)) }()
		if stopErr != nil {
			return nil, stopErr
		}
	}
	if grants, err = u.change.Apply(ctx); err != nil {
		return nil, explain(err)
	}
	rejected, err := u.activate(ctx)
	if rejected {
		return nil, u.undo(ctx, err)
	} else if err != nil {
		return nil, fmt.Errorf("the configuration was changed, but the node has not confirmed it: %w", err)
	}
	if len(u.change.Moved) > 0 && u.change.Unit != nil && u.inboxesAreOpen(ctx) {
		if err = u.change.FinishMoves(); err == nil {
			_, err = systemctl(ctx, "daemon-reload")
		}
	}
	return grants, err
}

// activate makes the node use the files on disk. rejected reports that the node cannot work with them.
func (u *Update) activate(ctx context.Context) (rejected bool, err error) {
	if u.change.Unit != nil && (u.Action == Restart || slices.ContainsFunc(u.Files, func(path string) bool { return strings.HasSuffix(path, ".conf") })) {
		if _, err := systemctl(ctx, "daemon-reload"); err != nil {
			return false, err
		}
	}
	switch u.Action {
	case Stopped:
		return false, nil
	case Restart:
		if rejected, err := u.restart(ctx); err != nil {
			return rejected, err
		}
	}
	u.Reloaded, err = u.Node.Reload(ctx) // after a restart, it reports the directories that did not open
	if p, ok := errors.AsType[*httpapi.Problem](err); ok && len(p.Mistakes) > 0 {
		return true, errors.New(strings.Join(p.Mistakes, "\n"))
	}
	return false, err
}

func (u *Update) restart(ctx context.Context) (exited bool, err error) {
	if _, err := systemctl(ctx, "restart", serviceName); err != nil {
		return true, err
	}
	var backoff retry.Backoff
	for deadline := time.Now().Add(startTimeout); ; time.Sleep(backoff.Next(retry.Poll)) {
		if err := u.connect(ctx); err == nil || time.Now().After(deadline) {
			return false, err
		}
		if err := serviceStopped(ctx); err != nil {
			return true, err
		}
	}
}

// undo restores the files, and runs the node with them.
func (u *Update) undo(ctx context.Context, cause error) error {
	var stopErr error
	if u.Action == Restart {
		_, stopErr = systemctl(ctx, "stop", serviceName)
	}
	undoErr := u.change.Undo()
	_, err := u.activate(ctx)
	if err := errors.Join(stopErr, undoErr, err); err != nil {
		return fmt.Errorf("the node rejects the change: %w\nRestoring the previous state failed too: %w", cause, err)
	}
	return fmt.Errorf("the change was undone, because the node rejects it:\n%w", cause)
}

func (u *Update) inboxesAreOpen(ctx context.Context) bool {
	if u.Node == nil || len(u.Reloaded.Failed) > 0 {
		return false
	}
	all, err := u.Node.Spools(ctx)
	return err == nil && !slices.ContainsFunc(all.Spools, func(s httpapi.Spool) bool { return s.Kind == httpapi.KindInbox && s.State != "" })
}

// stopUnits stops the node and the instances of each and fetch. It returns the units that were running.
func stopUnits(ctx context.Context) (units []string, _ error) {
	list, err := systemctl(ctx, "list-units", "--plain", "--no-legend", "--full", "--state=active,activating,reloading",
		serviceName, "bucket-relay-each@*", "bucket-relay-fetch@*")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(list) {
		name, _, _ := strings.Cut(strings.TrimSpace(line), " ")
		units = append(units, name)
	}
	return units, forUnits(ctx, "stop", units)
}

func forUnits(ctx context.Context, verb string, units []string) (err error) {
	if len(units) > 0 {
		_, err = systemctl(ctx, append([]string{verb}, units...)...)
	}
	return err
}

// systemctl runs that program and returns its output.
func systemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(exit.Stderr)))
	}
	return strings.TrimSpace(string(out)), err
}
