package service

import (
	"context"

	"github.com/bucket-relay/bucket-relay/spool/userdb"
)

// User is the user that the package creates and the packaged unit runs as.
const User = "bucket-relay"

// Manager is the service manager of a machine. "The service" is the service that runs the node.
type Manager interface {
	// IsInstalled reports whether the manager runs and knows the service.
	IsInstalled(ctx context.Context) bool
	// Unit returns the service's settings, or nil unless it runs the node with this configuration file.
	Unit(ctx context.Context, configFile string) *Unit
	// AddGroups gives a user the groups that the service has, if it runs as that user.
	AddGroups(ctx context.Context, u *userdb.User)
	// Reaches reports whether the service runs, and whether its process can use all of the directories that exist.
	// The process may be older than the settings.
	Reaches(ctx context.Context, dirs []string) (isRunning, reaches bool, err error)
	// CheckRunning returns an error with the end of the log if the service has exited.
	CheckRunning(ctx context.Context) error

	// OmitUnreachable lets the node, each and fetch start without the directories that are unreachable now. It returns
	// the cause for each of them.
	OmitUnreachable(ctx context.Context) (map[string]error, error)
	// Refresh reads changed settings. They apply at the next start.
	Refresh(ctx context.Context) error
	// Enable refreshes the settings, and starts the service now and at each boot. restart ends a running process.
	Enable(ctx context.Context, restart bool) error
	// EnableSidecars starts the named services of each and fetch now and at each boot.
	EnableSidecars(ctx context.Context, names []string) error
	Restart(ctx context.Context) error
	Stop(ctx context.Context) error
	// Suspend stops the node, each and fetch. resume starts the services that were running; call it even after an error.
	Suspend(ctx context.Context) (resume func() error, err error)
}

// Local returns this machine's Manager. Where systemd does not run, it has no service.
func Local() Manager {
	return systemd{runDir: "/run/systemd/system", unitDir: UnitDir, overrideDir: overrideDir}
}
