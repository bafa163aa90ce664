package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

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
