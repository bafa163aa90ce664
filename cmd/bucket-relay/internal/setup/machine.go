package setup

import (
	"fmt"
	"net"
	"os"
	"path"
	"path/filepath"
	"regexp"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// DefaultManagement decides whether a site that has not opted out is managed. needsDir reports that it is
// unmanaged only because the operator has not chosen a base directory.
func (p Plan) DefaultManagement(isDirChosen bool) (m Management, needsDir bool) {
	isStandard := p.ConfigFile == ServiceConfig || p.ConfigFile == UserConfig()
	managed := p
	managed.Management = Managed
	switch {
	case p.Existing != Replace && p.IsConfigured() && !managed.IsConfigured(): // the existing file has no base directory
		return Unmanaged, false
	case !isDirChosen && !isStandard && !p.UsesDir(): // the caller may have no access to the default
		return Unmanaged, true
	}
	return Managed, false
}

// ExpandDir expands a leading ~ that the shell has left, as most shells do in CLUSTER=~/DIRECTORY. With sudo, it
// means the operator's home directory instead of root's.
func ExpandDir(dir string) (string, error) {
	return config.ExpandPath(dir, func(name string) string {
		if operator := userdb.Operator(); name == "HOME" && operator != nil && userdb.StartedBySudo() {
			return operator.Home
		}
		return os.Getenv(name)
	})
}

// AbsolutePath applies [ExpandDir] to a path, and makes the result absolute. It resolves no symbolic links.
func AbsolutePath(path string) (string, error) {
	path, err := ExpandDir(path)
	if err != nil {
		return "", err
	}
	return filepath.Abs(path)
}

// LocalDir resolves a directory of this machine.
func LocalDir(dir string) (string, error) {
	dir, err := expandAndResolve(dir)
	if err != nil {
		return dir, err
	}
	return dir, CheckShareable(dir)
}

func expandAndResolve(dir string) (string, error) {
	dir, err := ExpandDir(dir)
	if err != nil {
		return dir, err
	}
	return ResolveDir(dir)
}

// windowsPath matches the start of an absolute path on Windows.
var windowsPath = regexp.MustCompile(`^[A-Za-z]:[\\/]`)

// RemoteDir checks a directory of the invited machine.
func RemoteDir(dir string) (string, error) {
	if windowsPath.MatchString(dir) { // join cleans it
		return dir, nil
	}
	if !path.IsAbs(dir) {
		return "", fmt.Errorf("%q is not an absolute path on the invited machine", dir)
	}
	return path.Clean(dir), nil
}

// The paths that the service uses.
var (
	ServiceConfig = service.Paths().ConfigFile
	ServiceDir    = service.Paths().BaseDir
)

// DefaultConfig returns the service's configuration, unless an ordinary user has their own or is about to create it.
func DefaultConfig(creates bool) string {
	own := UserConfig()
	if own == "" {
		return ServiceConfig
	}
	if _, err := os.Stat(own); err == nil {
		return own
	}
	if creates && !ownsDir(filepath.Dir(ServiceConfig)) {
		return own
	}
	return ServiceConfig
}

// UserConfig returns the default configuration of an ordinary user, or "" for root and for a user without a home.
func UserConfig() string {
	dir, err := os.UserConfigDir()
	if err != nil || service.IsAdmin() {
		return ""
	}
	return filepath.Join(dir, "bucket-relay", "relay.yaml")
}

// DefaultDir returns the parent of the outboxes and inboxes for which no directory is given. An ordinary user
// cannot create the service's.
func DefaultDir(configFile string) string {
	const userDir = "~/relay"
	own := UserConfig()
	switch {
	case own == "":
		return ServiceDir
	case configFile == own:
		return userDir
	case configFile == ServiceConfig || nearestOwner(ServiceDir).UID == os.Geteuid():
		return ServiceDir
	}
	return userDir
}

func ownsDir(dir string) bool { return perm.OwnerOf(dir).UID == os.Geteuid() }

// ProcessDataDir returns the data directory of a node that runs without systemd. The default depends on its user.
func (p Plan) ProcessDataDir(r Result) string {
	isPackagedUser := p.Owner != nil && p.Owner.Name == service.User
	switch {
	case p.DataDir != "" || isPackagedUser:
		return r.Config.DataDir
	case p.Owner != nil:
		return config.DefaultDataDir(func(name string) string { return map[string]string{"HOME": p.Owner.Home}[name] }, p.Owner.UID)
	}
	return config.DefaultDataDirOf(p.ConfigFile, os.Getenv)
}

// PageAddress returns the URL of the node's web page.
func (p Plan) PageAddress() string {
	if !p.IsMember() {
		return "http://" + LocalAddress(p.HTTP) + "/"
	}
	_, port, _ := net.SplitHostPort(LocalAddress(p.HTTP)) // the loader has accepted it
	return "https://" + net.JoinHostPort(p.Advertise, port) + "/"
}
