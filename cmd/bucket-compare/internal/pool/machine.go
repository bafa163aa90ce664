//go:build linux

package pool

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

const retryInterval = 250 * time.Millisecond

// machine is a server with its directory, and at most one worker.
type machine struct {
	*harness.Workspace
	name, ip string
	worker   *harness.Workspace // nil until the worker starts
}

func (m *machine) address(port int) string { return fmt.Sprint(m.ip, ":", port) }

func (m *machine) killWorker() error {
	if m.worker == nil {
		return nil
	}
	return kill(m.worker)
}

// destroy kills the worker and the server, and removes their files.
func (m *machine) destroy() error { return errors.Join(m.killWorker(), kill(m.Workspace)) }

// kill closes a workspace. It fails if a program there had already ended, which invalidates the trial.
func kill(w *harness.Workspace) error {
	cause := context.Cause(w.Context)
	if errors.Is(cause, context.Canceled) { // closed before, or interrupted; cause is nil while the programs run
		return w.Close()
	}
	return errors.Join(w.Explain(cause), w.Close())
}

// addressList returns the machines' addresses with a prefix, separated by commas.
func addressList(machines []*machine, prefix string, port int) string {
	var addresses []string
	for _, m := range machines {
		addresses = append(addresses, prefix+m.address(port))
	}
	return strings.Join(addresses, ",")
}

// retry repeats an attempt until it succeeds, timeLimit has passed or the workspace ends. It polls slowly, because
// other trials share the processors.
func retry(w *harness.Workspace, attempt func() error) error {
	deadline := time.Now().Add(timeLimit)
	for {
		err := attempt()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if err := w.Sleep(retryInterval); err != nil {
			return err
		}
	}
}
