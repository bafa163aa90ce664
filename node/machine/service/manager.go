package service

import (
	"context"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// User is the user that the package creates and the packaged unit runs as.
const User = "bucket-relay"

// Name is the name of the service that runs the node.
const Name = "bucket-relay"

// State describes the service. It is zero if the service is not installed.
type State struct {
	IsInstalled bool
	IsAutomatic bool // it starts at boot
	IsRunning   bool
	Restarts    bool  // the manager starts it again after a crash
	RestartsErr error // why Restarts is unknown; Wine does not report it
}

// Layout has the default places of the service on this system.
type Layout struct {
	ConfigFile string // the token is beside it
	DataDir    string
	BaseDir    string // the parent of the default outboxes and inboxes
	// LogFile and Program are empty unless [IsBuiltIn].
	LogFile, Program string
}

// Manager is the service manager of a machine. "The service" is the service that runs the node.
type Manager interface {
	// IsInstalled reports whether the manager runs and knows the service.
	IsInstalled(ctx context.Context) bool
	// State describes the service. It needs no privileges.
	State(ctx context.Context) (State, error)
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
	// the cause for each of them. It also records where their bind mounts may lead; see mount.Sources.
	OmitUnreachable(ctx context.Context) (map[string]error, error)
	// Refresh reads changed settings. They apply at the next start.
	Refresh(ctx context.Context) error
	// Enable refreshes the settings, and starts the service now and at each boot. restart ends a running process.
	// If [IsBuiltIn], it first installs the service with a copy of the running program.
	Enable(ctx context.Context, restart bool) error
	// EnableConnectors starts the named services of each and fetch now and at each boot.
	EnableConnectors(ctx context.Context, names []string) error
	Restart(ctx context.Context) error
	Stop(ctx context.Context) error
	// Suspend stops the node, each and fetch. resume starts the services that were running; call it even after an error.
	Suspend(ctx context.Context) (resume func() error, err error)
}

// Access says what ordinary users may do in a directory of [CreateDir].
type Access int

// The kinds of access.
const (
	Private     Access = iota // nothing
	Listable                  // read
	SharedBelow               // read, and add and remove files in its subdirectories
)
