package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/bucket-relay/bucket-relay/node/machine/service/device"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

const (
	// ConfigDir is the directory that the templates hide, except for the instance's own directory in it.
	ConfigDir = "/etc/bucket-relay"
	// UnitVariable holds the name of the unit in the environment of the node and of an instance of each or work.
	UnitVariable = "BUCKET_RELAY_UNIT"
	// instanceDropIn sorts after the template's drop-in, and before the operator's override.conf.
	instanceDropIn = "60-start.conf"
	runtimeUnitDir = "/run/systemd/system"
)

// Instance is a service of the packaged template for each, fetch or work.
type Instance struct {
	Command string // one of [Connectors], or [Worker]
	Name    string
}

// Unit returns the name of the unit, without ".service".
func (i Instance) Unit() string { return "bucket-relay-" + i.Command + "@" + i.Name }

// Dir returns the directory with the instance's options and credentials.
func (i Instance) Dir() string { return filepath.Join(ConfigDir, i.Command, i.Name) }

// Home returns the home directory of an instance that runs a command. systemd creates it for the service's user.
func (i Instance) Home() string { return "/var/lib/" + i.stateDirectory() }

func (i Instance) stateDirectory() string { return "bucket-relay-" + i.Command + "/" + i.Name }

// DropInFile returns the path for the instance's [InstanceSettings].
func (i Instance) DropInFile() string {
	return filepath.Join(UnitDir, i.fullName()+".d", instanceDropIn)
}

func (i Instance) fullName() string { return i.Unit() + ".service" }

// HasTemplate reports whether systemd runs and has the template for each, fetch or work.
func HasTemplate(ctx context.Context, command string) bool {
	return systemd{runDir: runtimeUnitDir}.isBooted() && systemctl(ctx, "cat", Instance{command, "any"}.fullName()) == nil
}

// Enable starts or restarts the instance with its current files, and starts it at each boot.
func (i Instance) Enable(ctx context.Context) error {
	for _, args := range [][]string{{"enable", "--no-reload", i.fullName()}, {"daemon-reload"}, {"restart", i.fullName()}} {
		if err := systemctl(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

// Disable stops the instance for good.
func (i Instance) Disable(ctx context.Context) error {
	err := systemctl(ctx, "disable", "--now", i.fullName())
	_ = systemctl(ctx, "reset-failed", i.fullName()) // fails unless the unit has failed
	return err
}

// IsActive reports whether the instance's process runs.
func (i Instance) IsActive(ctx context.Context) bool {
	return systemctl(ctx, "is-active", "--quiet", i.fullName()) == nil
}

// Log returns the end of the instance's log, or "" if it is unavailable.
func (i Instance) Log(ctx context.Context) string {
	log, _ := output(ctx, "journalctl", "--unit="+i.fullName(), "--lines=10", "--output=cat", "--no-pager")
	return log
}

// User returns the user with whom the instance would start. Unlike Load, it does not reload systemd.
func (i Instance) User(ctx context.Context) (*userdb.User, error) {
	name, err := output(ctx, "systemctl", "show", "--value", "--property=User", i.fullName())
	if err != nil {
		return nil, err
	}
	return userdb.Lookup(cmp.Or(strings.TrimSpace(name), "0"))
}

// AwaitsMount reports whether --start has found a path on an attached disk or share that is not mounted now.
func (i Instance) AwaitsMount(path string) bool {
	dropIn, _ := safepath.ReadFile(i.DropInFile()) // an instance that was made by hand has none
	var u Unit
	u.Apply("", string(dropIn))
	point := parentOf(path, u.mountPoints)
	return point != "" && !slices.Contains(MountPoints(nil), point)
}

// Definition is the template of an instance with all drop-ins.
type Definition struct {
	User *userdb.User

	instance Instance
	texts    map[string]string // by the name of the drop-in; the template has the name ""
}

// Load returns the definition that the instance would start with. The instance need not exist.
func (i Instance) Load(ctx context.Context) (Definition, error) {
	d := Definition{instance: i, texts: map[string]string{}}
	if err := systemctl(ctx, "daemon-reload"); err != nil {
		return d, err
	}
	paths, err := output(ctx, "systemctl", "show", "--value", "--property=FragmentPath,DropInPaths", i.fullName())
	if err != nil {
		return d, err
	}
	for _, path := range words(paths) {
		text, err := safepath.ReadFile(path)
		if err != nil {
			return d, err
		}
		name := ""
		if filepath.Ext(path) == ".conf" {
			name = filepath.Base(path)
		}
		d.texts[name] = string(text)
	}
	var u Unit
	u.Apply("", d.textWith(""))
	if !slices.Contains(u.command, "$ARGS") {
		return d, fmt.Errorf("the unit %s is masked or has an ExecStart without $ARGS; see 'systemctl cat %[1]s'", i.Unit())
	}
	d.User, err = userdb.Lookup(cmp.Or(u.User, "0"))
	return d, err
}

// textWith returns the definition as one unit file, with another text for the instance's drop-in.
func (d Definition) textWith(dropIn string) string {
	texts := maps.Clone(d.texts)
	texts[instanceDropIn] = dropIn
	var all strings.Builder
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		all.WriteString(texts[name] + "\n")
	}
	return all.String()
}

// trialSettings turn a definition into a unit that runs once. The arguments are its directory and its log.
const trialSettings = `[Service]
Type=oneshot
Restart=no
TimeoutStartSec=3min
ExecStartPre=
ExecStartPost=
ExecStop=
ExecStopPost=
RuntimeDirectory=
WorkingDirectory=%s
StandardOutput=file:%s
StandardError=inherit
`

// Try runs the program once, with the user and the sandbox that the instance would have with the given settings. It
// takes the options and credentials from a subdirectory of the instance's directory, and leaves a running instance
// alone. It returns what the program has printed. If the program has failed, that is the text of the error.
func (d Definition) Try(ctx context.Context, s InstanceSettings, subdirectory string) (printed string, err error) {
	trial := Instance{"check-" + d.instance.Command, d.instance.Name} // %i keeps its value
	unitFile := filepath.Join(runtimeUnitDir, trial.fullName())
	logFile := "/run/" + trial.Unit() + ".log"
	own := ConfigDir + "/" + d.instance.Command + "/%i"
	text := strings.NewReplacer(
		own+"/"+OptionsFile, own+"/"+subdirectory+"/"+OptionsFile,
		own+"/"+EnvironmentFile, own+"/"+subdirectory+"/"+EnvironmentFile,
	).Replace(d.textWith(s.DropIn(d.instance.Command)))
	text += fmt.Sprintf(trialSettings, own+"/"+subdirectory, logFile)
	defer func() {
		ctx := context.WithoutCancel(ctx)
		// Both fail after a success, because systemd has unloaded the unit.
		_ = systemctl(ctx, "stop", trial.fullName())
		_ = systemctl(ctx, "reset-failed", trial.fullName())
		err = errors.Join(err, safepath.RemoveAll(unitFile), safepath.RemoveAll(logFile))
	}()
	err = errors.Join(safepath.ReplaceFile(unitFile, []byte(text), 0o644, -1, -1), safepath.ReplaceFile(logFile, nil, 0o600, -1, -1))
	if err != nil {
		return "", err
	}
	if err := systemctl(ctx, "daemon-reload"); err != nil {
		return "", err
	}
	failure := systemctl(ctx, "start", trial.fullName())
	log, err := safepath.ReadFile(logFile)
	switch printed = strings.TrimSpace(string(log)); {
	case failure == nil:
		return printed, err
	case printed == "":
		return "", fmt.Errorf("%w\n%s", failure, trial.Log(ctx))
	}
	return "", errors.New(printed)
}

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
	IsStage     bool          // the instance runs with the StageGroup
}

// StageGroup is the primary group of the stages. Linux opens /proc/PID/root only to a process with the same user and
// primary group, so a stage cannot reach the network key through the node.
const StageGroup = "bucket-relay-stage"

// CreateStageGroup creates the StageGroup, unless it exists.
func CreateStageGroup(ctx context.Context) error {
	if output, err := exec.CommandContext(ctx, "groupadd", "--system", "--force", StageGroup).CombinedOutput(); err != nil {
		return fmt.Errorf("cannot create the group %s: %w: %s", StageGroup, err, strings.TrimSpace(string(output)))
	}
	return nil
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
	if s.IsStage {
		lines = append(lines, "Group="+StageGroup, "SupplementaryGroups=bucket-relay")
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

// deviceSettings returns the lines that open devices. PrivateDevices stays on. Each device therefore needs a mount in
// the private /dev, and an exception from the device policy. A read-only mount does not prevent writing to a device.
func deviceSettings(all []device.Selection) (lines []string) {
	const bind = "BindReadOnlyPaths="
	var required, optional []string
	for _, s := range all {
		// Without a required device, systemd keeps retrying the start. The files wait, and use up no attempt.
		if s.Required != "" && !strings.ContainsAny(s.Required, `'"`) { // see bindSettings
			required = append(required, s.Required)
		}
		optional = slices.Concat(optional, s.Nodes, s.Aliases)
	}
	for _, path := range sortedSet(required) {
		lines = append(lines, bind+unitWord(path))
	}
	for _, path := range sortedSet(optional) {
		if !slices.Contains(required, path) {
			lines = append(lines, bindSettings(bind, path)...)
		}
	}
	// systemd resolves these paths at each start. An alias gets no exception, because it may be another device by then.
	for _, node := range DeviceNodes(all) {
		lines = append(lines, "DeviceAllow="+unitWord(node)+" rw")
	}
	return lines
}

// DeviceNodes returns the sorted paths of the selected devices.
func DeviceNodes(all []device.Selection) []string {
	var nodes []string
	for _, s := range all {
		nodes = append(nodes, s.Nodes...)
	}
	return sortedSet(nodes)
}

func sortedSet(paths []string) []string { return slices.Compact(slices.Sorted(slices.Values(paths))) }
