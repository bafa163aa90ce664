package launch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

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

	change  *setup.Change
	manager service.Manager
}

// PlanUpdate finds the node and chooses the action. It changes nothing. The caller must call [Update.Close].
func PlanUpdate(ctx context.Context, change *setup.Change) (*Update, error) {
	files, restart, err := change.Files()
	if err != nil {
		return nil, err
	}
	u := &Update{Action: Stopped, Files: files, change: change, manager: service.Local()}
	if u.connect(ctx) == nil {
		u.Action = Reload
	}
	if change.Unit == nil {
		return u, nil
	}
	isRunning, reaches, err := u.manager.Reaches(ctx, change.Next.WritableDirs())
	if err != nil {
		u.Close()
		return nil, err
	}
	if isRunning && (restart || u.Node == nil || !reaches) {
		u.Action = Restart
		return u, nil
	}
	if u.Node != nil && change.NewOwner != nil {
		u.Close()
		return nil, errors.New("the node was started without systemd, and must be stopped before its user changes")
	}
	return u, nil
}

// Close releases the connection to the node.
func (u *Update) Close() {
	if u.Node != nil {
		u.Node.Close()
		u.Node = nil
	}
}

func (u *Update) connect(ctx context.Context) (err error) {
	u.Close()
	u.Node, _, err = Connect(ctx, u.change.Installed)
	return err
}

// Connect returns a client for the node of this machine, and the node's status. The caller must close the client.
func Connect(ctx context.Context, n setup.Installed) (*httpapi.Client, httpapi.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return connectLocal(ctx, n.LocalAddress(), n.Config.DataDir, n.Config.Security.KeyFile != "")
}

// Apply makes the change, and reloads or restarts the node. It returns once the node responds. The function
// "explain" completes an error after which nothing has changed.
func (u *Update) Apply(ctx context.Context, explain func(error) error) (_ []setup.Grant, err error) {
	ctx = context.WithoutCancel(ctx) // an interrupt must not leave the services stopped
	if err := u.checkRestart(ctx); err != nil {
		return nil, explain(err)
	}
	if u.change.NewOwner != nil {
		resume, stopErr := u.manager.Suspend(ctx)
		defer func() { err = errors.Join(err, resume()) }()
		if stopErr != nil {
			return nil, stopErr
		}
	}
	result, err := u.change.Apply(ctx)
	if err != nil {
		return nil, explain(err)
	}
	rejected, err := u.activate(ctx)
	if rejected {
		return nil, u.undo(ctx, err)
	} else if err != nil {
		return nil, fmt.Errorf("the configuration was changed, but the node has not confirmed it: %w", err)
	}
	movesErr := u.finishMoves(ctx) // access is withdrawn even after this error
	withdrawn, withdrawErr := u.change.Withdraw()
	if withdrawErr != nil {
		withdrawErr = fmt.Errorf("the change was made, but some access remains: %w\nRemove the cause, and run 'sudo bucket-relay grant --remove USER DIRECTORY'", withdrawErr)
	}
	return append(result.Grants, withdrawn...), errors.Join(movesErr, withdrawErr)
}

// finishMoves takes the previous paths of moved inboxes out of the service's drop-ins, if the inboxes are open.
func (u *Update) finishMoves(ctx context.Context) error {
	if len(u.change.Moved) == 0 || u.change.Unit == nil || !u.inboxesAreOpen(ctx) {
		return nil
	}
	if err := u.change.FinishMoves(); err != nil {
		return err
	}
	return u.manager.Refresh(ctx)
}

// checkRestart returns an error if a restart would drop a network key that is in use. Only the running node still has
// such a network key.
func (u *Update) checkRestart(ctx context.Context) error {
	if u.Action != Restart || u.Node == nil || u.change.Config.Security.Keys == nil {
		return nil
	}
	// The restart corrects or reports whatever makes these requests fail.
	status, _ := u.Node.Status(ctx)
	if !slices.ContainsFunc(status.Keys, func(id string) bool { return !u.change.Config.Security.Keys.Has(id) }) {
		return nil
	}
	if done, _ := u.Node.ReloadWith(ctx, httpapi.ReloadRequest{AvoidLockout: true}); !done.Cancelled {
		return nil
	}
	return fmt.Errorf("the change needs a restart, which would remove a network key that is still in use, because %s lacks it; first follow the remedy in %s",
		u.change.Config.Security.KeyFile, message.Run("status"))
}

// activate makes the node use the files on disk. rejected reports that the node cannot work with them.
func (u *Update) activate(ctx context.Context) (rejected bool, err error) {
	changesDropIn := slices.ContainsFunc(u.Files, func(path string) bool { return strings.HasSuffix(path, ".conf") })
	if u.change.Unit != nil && (u.Action == Restart || changesDropIn) {
		if err := u.manager.Refresh(ctx); err != nil {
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
	if err := u.manager.Restart(ctx); err != nil {
		return true, err
	}
	var backoff retry.Backoff
	for deadline := time.Now().Add(startTimeout); ; time.Sleep(backoff.Next(retry.Poll)) {
		if err := u.connect(ctx); err == nil || time.Now().After(deadline) {
			return false, err
		}
		if err := u.manager.CheckRunning(ctx); err != nil {
			return true, err
		}
	}
}

// undo restores the files, and runs the node with them.
func (u *Update) undo(ctx context.Context, cause error) error {
	var stopErr error
	if u.Action == Restart {
		stopErr = u.manager.Stop(ctx)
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
