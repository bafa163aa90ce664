package service

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/bucket-relay/bucket-relay/node/machine/service/device"
)

// The files in an instance's directory that systemd reads.
const (
	OptionsFile     = "options"           // has ARGS, and any variables that the operator has written
	EnvironmentFile = "start-environment" // has the variables that --start has written
)

// InstanceSettings are the differences between an instance and its template. Paths are absolute and clean.
type InstanceSettings struct {
	Writable    []string
	Readable    []string // paths for which [IsHiddenFromInstances] is true
	Devices     []device.Selection
	MountPoints []string      // see Settings
	RunsCommand bool          // the instance runs a program of the operator
	Grace       time.Duration // how long its work may continue after SIGTERM
	MayEnd      bool          // after a successful exit, the instance stays stopped until the next boot
}

// stopMargin is the time for the shutdown after the grace. The template allows the same after the default grace.
const stopMargin = 20 * time.Second

// IsHiddenFromInstances reports whether the templates hide a path that a drop-in can reveal.
func IsHiddenFromInstances(path string) bool {
	return IsPrivate(path) || strings.HasPrefix(path, ConfigDir+"/")
}

// Validate returns an error if systemd cannot open one of the paths.
func (s InstanceSettings) Validate() error {
	paths := slices.Concat(s.Writable, s.Readable)
	for _, d := range s.Devices {
		paths = slices.Concat(paths, []string{d.Required}, d.Nodes, d.Aliases)
	}
	for _, path := range paths {
		if strings.ContainsFunc(path, unicode.IsControl) {
			return fmt.Errorf("systemd cannot open %q for the service, because the path has a control character", path)
		}
	}
	return Settings{Dirs: paths}.Validate()
}

// needsSharedTemp reports whether a writable path needs the host's temporary directories. A mount is not enough for a
// command: after a boot has removed the path, the command could create it in a private /tmp.
func (s InstanceSettings) needsSharedTemp(path string) bool {
	if s.RunsCommand {
		return parentOf(path, tempDirs) != ""
	}
	return slices.Contains(tempDirs, path)
}

// DropIn returns the text of the drop-in for an instance of a command.
func (s InstanceSettings) DropIn(command string) string {
	lines := []string{"# Written by --start, which replaces this file.", "[Service]", "EnvironmentFile=-" + ConfigDir + "/" + command + "/%i/" + EnvironmentFile}
	if s.RunsCommand {
		lines = append(lines, "MemoryDenyWriteExecute=no") // Java, Node.js and .NET compile at run time
		own := Instance{command, "%i"}
		lines = append(lines, "StateDirectory="+own.stateDirectory(), "StateDirectoryMode=0700", "Environment=HOME="+own.Home())
	}
	if s.Grace > 0 {
		lines = append(lines, fmt.Sprintf("TimeoutStopSec=%.0fs", (s.Grace+stopMargin).Seconds()))
	}
	if s.MayEnd {
		lines = append(lines, "Restart=on-failure")
	}
	dirs := slices.DeleteFunc(slices.Clone(s.Writable), s.needsSharedTemp)
	lines = append(lines, Settings{Dirs: dirs, MountPoints: s.MountPoints}.sandboxSettings()...)
	if s.RunsCommand || len(dirs) < len(s.Writable) { // results in a private /tmp would vanish at the next stop
		lines = append(lines, "PrivateTmp=no", "ReadWritePaths="+strings.Join(tempDirs, " "))
	}
	for _, path := range s.Readable {
		if parentOf(path, s.Writable) != "" {
			continue
		}
		if parentOf(path, homeDirs) != "" && !slices.Contains(lines, "ProtectHome=tmpfs") {
			lines = append(lines, "ProtectHome=tmpfs")
		}
		lines = append(lines, bindSettings("BindReadOnlyPaths=", path)...)
	}
	lines = append(lines, deviceSettings(s.Devices)...)
	return strings.Join(lines, "\n") + "\n"
}
