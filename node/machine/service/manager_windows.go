package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// stopTimeout limits the wait for a service that finishes its transfers.
const stopTimeout = time.Minute

// controlManager implements Manager with the service control manager. The service runs as LocalSystem and has no
// sandbox, so its Unit is empty.
type controlManager struct{}

// withService opens the service with the given rights. Package mgr would ask for all rights, which needs elevation.
func withService(rights uint32, use func(*mgr.Service) error) error {
	manager, err := windows.OpenSCManager(nil, nil, windows.SC_MANAGER_CONNECT)
	if err != nil {
		return fmt.Errorf("open the service manager: %w", err)
	}
	defer func() { _ = windows.CloseServiceHandle(manager) }() // the handle is valid
	handle, err := windows.OpenService(manager, windows.StringToUTF16Ptr(Name), rights|windows.SERVICE_QUERY_STATUS)
	if err != nil {
		return fmt.Errorf("service %s: %w", Name, err)
	}
	err = errors.Join(use(&mgr.Service{Name: Name, Handle: handle}), windows.CloseServiceHandle(handle))
	if err != nil {
		return fmt.Errorf("service %s: %w", Name, err)
	}
	return nil
}

func (controlManager) State(context.Context) (state State, _ error) {
	err := withService(windows.SERVICE_QUERY_CONFIG, func(s *mgr.Service) error {
		status, err := s.Query()
		if err != nil {
			return err
		}
		var buffer struct { // s.Config fails under Wine
			windows.QUERY_SERVICE_CONFIG
			_ [8 << 10]byte
		}
		var needed uint32
		err = windows.QueryServiceConfig(s.Handle, &buffer.QUERY_SERVICE_CONFIG, 8<<10, &needed) // the documented maximum
		actions, actionsErr := s.RecoveryActions()
		state = State{
			IsInstalled: true,
			IsAutomatic: buffer.StartType == mgr.StartAutomatic,
			RestartsErr: actionsErr,
			IsRunning:   status.State == svc.Running || status.State == svc.StartPending,
			Restarts:    slices.ContainsFunc(actions, func(a mgr.RecoveryAction) bool { return a.Type == mgr.ServiceRestart }),
		}
		return err
	})
	if errors.Is(err, windows.ERROR_SERVICE_DOES_NOT_EXIST) {
		return State{}, nil
	}
	return state, err
}

func (controlManager) IsInstalled(context.Context) bool {
	return withService(0, func(*mgr.Service) error { return nil }) == nil
}

func (m controlManager) Unit(ctx context.Context, configFile string) *Unit {
	if !strings.EqualFold(configFile, Paths().ConfigFile) || !m.IsInstalled(ctx) {
		return nil
	}
	return &Unit{}
}

func (m controlManager) Reaches(ctx context.Context, _ []string) (isRunning, reaches bool, err error) {
	state, err := m.State(ctx)
	return state.IsRunning, true, err
}

func (m controlManager) CheckRunning(ctx context.Context) error {
	if state, err := m.State(ctx); err != nil || state.IsRunning {
		return err
	}
	return fmt.Errorf("the service has stopped; %s ends with:\n%s", Paths().LogFile, lastLines(Paths().LogFile, 10))
}

func (m controlManager) Enable(ctx context.Context, restart bool) error {
	isNew, err := installProgram(Paths().Program)
	if err != nil {
		return fmt.Errorf("install %s: %w", Paths().Program, err)
	}
	if err := register(); err != nil {
		return fmt.Errorf("install the service %s: %w", Name, err)
	}
	if restart || isNew {
		if err := m.Stop(ctx); err != nil {
			return err
		}
	}
	removeReplacedPrograms(Paths().Program)
	return start()
}

// register creates the service, or restores its settings.
func register() error {
	manager, err := mgr.Connect()
	if err != nil {
		return err
	}
	defer func() { _ = manager.Disconnect() }() // the handle is valid
	args := []string{Paths().Program, "start", "--service", "--config", Paths().ConfigFile}
	s, err := manager.CreateService(Name, args[0], mgr.Config{
		DisplayName:  "Bucket-Relay",
		Description:  "Moves files between sites.",
		StartType:    mgr.StartAutomatic,
		ErrorControl: mgr.ErrorNormal,
	}, args[1:]...)
	if err == nil {
		_ = s.Close() // the handle is valid
	} else if !errors.Is(err, windows.ERROR_SERVICE_EXISTS) {
		return err
	}
	return withService(windows.SERVICE_CHANGE_CONFIG|windows.SERVICE_START, func(s *mgr.Service) error {
		const same = windows.SERVICE_NO_CHANGE
		command := windows.StringToUTF16Ptr(windows.ComposeCommandLine(args))
		if err := windows.ChangeServiceConfig(s.Handle, same, mgr.StartAutomatic, same, command, nil, nil, nil, nil, nil, nil); err != nil {
			return err
		}
		var actions []mgr.RecoveryAction
		for _, delay := range []time.Duration{time.Second, 10 * time.Second, time.Minute} { // Windows repeats the last action
			actions = append(actions, mgr.RecoveryAction{Type: mgr.ServiceRestart, Delay: delay})
		}
		if err := s.SetRecoveryActions(actions, uint32(time.Hour.Seconds())); err != nil {
			return err
		}
		return errors.Join(ignoreUnknownSetting(s.SetRecoveryActionsOnNonCrashFailures(true)), ignoreUnknownSetting(delayStart(s)))
	})
}

// delayStart moves the start behind the busiest part of a boot. Windows gives a service 30 s to respond, and its recovery
// actions do not cover a missed start.
func delayStart(s *mgr.Service) error {
	info := windows.SERVICE_DELAYED_AUTO_START_INFO{IsDelayedAutoStartUp: 1}
	return windows.ChangeServiceConfig2(s.Handle, windows.SERVICE_CONFIG_DELAYED_AUTO_START_INFO, (*byte)(unsafe.Pointer(&info)))
}

// ignoreUnknownSetting drops the error for a setting that Wine lacks.
func ignoreUnknownSetting(err error) error {
	if errors.Is(err, windows.ERROR_INVALID_LEVEL) {
		return nil
	}
	return err
}

func start() error {
	err := withService(windows.SERVICE_START, func(s *mgr.Service) error { return s.Start() })
	if errors.Is(err, windows.ERROR_SERVICE_ALREADY_RUNNING) {
		return nil
	}
	return err
}

func (m controlManager) Restart(ctx context.Context) error {
	if err := m.Stop(ctx); err != nil {
		return err
	}
	return start()
}

func (controlManager) Stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	return withService(windows.SERVICE_STOP, func(s *mgr.Service) error {
		var backoff retry.Backoff
		for {
			status, err := s.Query()
			if err != nil || status.State == svc.Stopped {
				return err
			}
			if status.State == svc.Running {
				_, err = s.Control(svc.Stop) // it fails if the state has just changed
			}
			if !await.Sleep(ctx, backoff.Next(retry.Poll)) {
				return fmt.Errorf("it has not stopped: %w", errors.Join(err, ctx.Err()))
			}
		}
	})
}

// Remove stops and deletes the service. It leaves all files.
func Remove(ctx context.Context) error {
	if err := Local().Stop(ctx); err != nil {
		return err
	}
	return withService(windows.DELETE, (*mgr.Service).Delete)
}

func (controlManager) AddGroups(context.Context, *userdb.User)                   {}
func (controlManager) Refresh(context.Context) error                             { return nil }
func (controlManager) OmitUnreachable(context.Context) (map[string]error, error) { return nil, nil }
func (controlManager) EnableConnectors(context.Context, []string) error          { return errors.ErrUnsupported }

func (controlManager) Suspend(context.Context) (resume func() error, err error) {
	return func() error { return nil }, errors.ErrUnsupported
}
