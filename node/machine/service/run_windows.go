package service

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/eventlog"
)

// maxLogBytes limits each of the two log files.
const maxLogBytes = 10 << 20

// Run connects this process to the service manager, and calls node with the service's log. The context ends when the
// service is stopped or the machine shuts down. An error of node makes the manager restart the service.
func Run(node func(ctx context.Context, log io.Writer) error) error {
	return svc.Run(Name, handler(node))
}

// handler implements svc.Handler.
type handler func(context.Context, io.Writer) error

// Execute reports Running at once, because the network may be unreachable for a long time.
func (h handler) Execute(_ []string, requests <-chan svc.ChangeRequest, status chan<- svc.Status) (isOwnCode bool, code uint32) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	status <- svc.Status{State: svc.Running, Accepts: svc.AcceptStop | svc.AcceptPreShutdown}
	done := make(chan error, 1)
	go func() { done <- h.runNode(ctx) }()
	for {
		select {
		case r := <-requests:
			if r.Cmd == svc.Stop || r.Cmd == svc.PreShutdown {
				status <- svc.Status{State: svc.StopPending, WaitHint: uint32(stopTimeout.Milliseconds())}
				stop()
			}
		case err := <-done:
			if err != nil {
				reportEvent(err)
			}
			if err != nil && ctx.Err() == nil { // a requested stop must not lead to a restart
				return true, 1
			}
			return false, 0
		}
	}
}

func (h handler) runNode(ctx context.Context) error {
	// A user can create the directory again after an administrator has deleted it.
	if err := CheckDir(filepath.Dir(Paths().ConfigFile), Private); err != nil {
		return err
	}
	log, err := openLog(Paths().LogFile, maxLogBytes) // stays open for the report of a crash
	if err != nil {
		return err
	}
	if err := distrustJunctions(); err != nil {
		fmt.Fprintf(log, "warning: this Windows has no RedirectionGuard (%v); let only trusted users write to the outboxes and inboxes\n", err)
	}
	return h(ctx, log)
}

// reportEvent writes to the Application log, because the log file may be the cause of the error.
func reportEvent(cause error) {
	if events, err := eventlog.Open(Name); err == nil {
		// no other place is left for a report
		_ = events.Error(1, cause.Error())
		_ = events.Close()
	}
}

// distrustJunctions keeps this process from following the junctions that ordinary users have created. Such a junction
// could lead LocalSystem to any file. See PROCESS_MITIGATION_REDIRECTION_TRUST_POLICY.
func distrustJunctions() error {
	const processRedirectionTrustPolicy = 16
	enforce := uint32(1)
	set := windows.NewLazySystemDLL("kernel32.dll").NewProc("SetProcessMitigationPolicy")
	if err := set.Find(); err != nil {
		return err
	}
	if ok, _, err := set.Call(processRedirectionTrustPolicy, uintptr(unsafe.Pointer(&enforce)), unsafe.Sizeof(enforce)); ok == 0 {
		return err
	}
	return nil
}
