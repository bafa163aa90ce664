package command

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ownGroup starts a command in its own session and process group. Ctrl-C does not reach it, and a prompt on /dev/tty fails
// instead of stopping it. The kernel kills the command, but not its children, when this process dies.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// ReapLoop reaps orphaned processes until ctx ends. It is needed when this program is process 1, as
// in a container, because the kernel then makes it the parent of all orphans.
func (p *Processes) ReapLoop(ctx context.Context) {
	exited := make(chan os.Signal, 1)
	signal.Notify(exited, syscall.SIGCHLD)
	defer signal.Stop(exited)
	for {
		for p.reapOne() {
		}
		select {
		case <-ctx.Done():
			return
		case <-exited:
		case <-p.waited:
		}
	}
}

// reapOne reaps one orphan and reports whether there was one. It does not reap a command, because
// exec.Cmd.Wait needs the exit status. waitid keeps reporting that command until Wait has reaped
// it, so other orphans have to wait until p.waited signals.
func (p *Processes) reapOne() bool {
	p.starting.Lock()
	defer p.starting.Unlock()
	var info unix.Siginfo
	if unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) != nil {
		return false
	}
	// unix.Siginfo does not export si_pid, the first field of the pointer-aligned union in siginfo_t.
	pid := int((*struct {
		_   [3]int32
		_   [0]uintptr
		pid int32
	})(unsafe.Pointer(&info)).pid)
	if _, isCommand := p.commands.Load(pid); pid == 0 || isCommand {
		return false
	}
	_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // the exit status of an orphan is not needed
	return true
}
