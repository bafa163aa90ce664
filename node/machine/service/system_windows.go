package service

import (
	"cmp"
	"path/filepath"
	"sync"

	"golang.org/x/sys/windows"
)

// IsBuiltIn reports whether the program installs its own service. Otherwise a package does.
const IsBuiltIn = true

// Words for the messages and next steps of this system.
const (
	Sudo         = ""                                             // precedes a command that needs privileges
	AsAdmin      = "in an elevated prompt (Run as administrator)" // completes "run the command"
	StartCommand = "net start " + Name
)

// Local returns this machine's Manager.
func Local() Manager { return controlManager{} }

// Paths returns the places that the service uses. They do not depend on the environment, which differs for a service.
func Paths() Layout { return paths() }

var paths = sync.OnceValue(func() Layout {
	data, _ := windows.KnownFolderPath(windows.FOLDERID_ProgramData, 0) // after an error, the usual path applies
	programs, _ := windows.KnownFolderPath(windows.FOLDERID_ProgramFiles, 0)
	state := filepath.Join(cmp.Or(data, `C:\ProgramData`), Name)
	return Layout{
		ConfigFile: filepath.Join(state, "relay.yaml"),
		DataDir:    filepath.Join(state, "data"),
		LogFile:    filepath.Join(state, "relay.log"),
		BaseDir:    filepath.VolumeName(state) + `\relay`,
		Program:    filepath.Join(cmp.Or(programs, `C:\Program Files`), Name, Name+".exe"),
	}
})

// IsAdmin reports whether this process may change the service. It is false for an administrator who is not elevated.
func IsAdmin() bool {
	admins, err := windows.CreateWellKnownSid(windows.WinBuiltinAdministratorsSid)
	if err != nil {
		return false
	}
	isMember, err := windows.Token(0).IsMember(admins)
	return err == nil && isMember
}
