//go:build linux

package farm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

// process is a program in the background. If it exits without a signal, the trial fails.
type process struct {
	cmd         *exec.Cmd
	isSignalled atomic.Bool
	exited      chan error // receives the result of Wait, with the last line of output after a failure
}

// startProcess starts cmd, and appends its output to the file name.log.
func startProcess(w *harness.Workspace, name string, cmd *exec.Cmd) (*process, error) {
	log, err := os.OpenFile(w.Path(name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // only cmd writes to it
	cmd.Stdout = log
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, exited: make(chan error, 1)}
	w.Go(func() error {
		err := cmd.Wait()
		if err != nil {
			err = fmt.Errorf("%w: %s", err, lastLine(log.Name()))
		}
		p.exited <- err
		if !p.isSignalled.Load() {
			return errors.Join(fmt.Errorf("%s exited", name), err)
		}
		<-w.Context.Done()
		return nil
	})
	return p, nil
}

func lastLine(path string) string {
	text, _ := os.ReadFile(path) // an unreadable log counts as empty
	text = bytes.TrimSpace(text)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}

func (p *process) signal(s syscall.Signal) error {
	p.isSignalled.Store(true)
	return p.cmd.Process.Signal(s)
}

func (p *process) residentBytes() (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return 0, err
	}
	kibibytes, err := strconv.ParseInt(harness.Find(status, `VmRSS:\s*(\d+) kB`), 10, 64)
	return kibibytes << 10, err
}
