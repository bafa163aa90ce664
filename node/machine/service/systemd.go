package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

const unitName = Name + ".service"

// systemd implements Manager.
type systemd struct {
	runDir      string // exists while systemd runs; see sd_booted(3)
	unitDir     string
	overrideDir string
	sourcesFile string // see mount.SourcesFile
}

func (s systemd) isBooted() bool {
	_, err := os.Stat(s.runDir)
	return err == nil
}

func (s systemd) IsInstalled(ctx context.Context) bool {
	return s.isBooted() && systemctl(ctx, "cat", unitName) == nil
}

func (s systemd) State(ctx context.Context) (State, error) {
	if !s.IsInstalled(ctx) {
		return State{}, nil
	}
	text, err := output(ctx, "systemctl", "show", "--property=UnitFileState,ActiveState,Restart", unitName)
	has := func(property string) bool { return slices.Contains(strings.Fields(text), property) }
	return State{
		IsInstalled: true,
		IsAutomatic: has("UnitFileState=enabled"),
		IsRunning:   has("ActiveState=active"),
		Restarts:    has("Restart=always") || has("Restart=on-failure"),
	}, err
}

func (s systemd) Unit(ctx context.Context, configFile string) *Unit {
	if !s.isBooted() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	loaded, err := output(ctx, "systemctl", "show", "--value", "--property=FragmentPath,DropInPaths", unitName)
	if err != nil {
		return nil
	}
	unloaded, _ := filepath.Glob(s.unitDir + "/" + unitName + ".d/*.conf") // the pattern is valid
	files := map[string]string{}                                           // the unit applies first, and then the drop-ins by name
	for _, path := range append(strings.Fields(loaded), unloaded...) {
		if path != dropInsIn(s.overrideDir)[0] {
			files[strings.TrimSuffix(filepath.Base(path), unitName)] = path
		}
	}
	u := &Unit{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		text, _ := os.ReadFile(files[name]) // a removed drop-in is listed until systemd reloads
		u.Apply(files[name], string(text))
	}
	if path, _ := filepath.Abs(configFile); !slices.Contains(u.command, path) && !slices.Contains(u.command, "--config="+path) {
		return nil
	}
	return u
}

func (systemd) AddGroups(ctx context.Context, u *userdb.User) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	properties, _ := output(ctx, "systemctl", "show", "--property=User,Group,SupplementaryGroups", unitName) // fails without systemd
	unit := map[string]string{}
	for line := range strings.Lines(properties) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[name] = value
	}
	if unit["User"] != u.Name && unit["User"] != strconv.Itoa(u.UID) {
		return
	}
	if gid, err := userdb.LookupGroup(unit["Group"]); err == nil {
		u.GID = gid
	}
	for name := range strings.FieldsSeq(unit["SupplementaryGroups"]) {
		if gid, err := userdb.LookupGroup(name); err == nil {
			u.Groups = append(u.Groups, gid)
		}
	}
}

func (systemd) Reaches(ctx context.Context, dirs []string) (isRunning, reaches bool, err error) {
	pid, err := output(ctx, "systemctl", "show", "--value", "--property=MainPID", unitName)
	if err != nil || pid == "0" {
		return false, false, err
	}
	return true, !slices.ContainsFunc(dirs, func(dir string) bool {
		outside, err := os.Stat(dir)
		if err != nil {
			return false
		}
		path := "/proc/" + pid + "/root" + dir
		inside, err := os.Stat(path)
		if err != nil {
			return errors.Is(err, os.ErrNotExist)
		}
		if !os.SameFile(inside, outside) {
			return true
		}
		return mount.IsReadOnly(path) && !mount.IsReadOnly(dir)
	}), nil
}

func (systemd) CheckRunning(ctx context.Context) error {
	if systemctl(ctx, "is-active", "--quiet", unitName) == nil || ctx.Err() != nil {
		return nil
	}
	log, _ := output(ctx, "journalctl", "--unit="+unitName, "--lines=10", "--output=cat", "--no-pager") // the remedy names the command
	return fmt.Errorf("the service has stopped; see 'sudo journalctl -u bucket-relay':\n%s", log)
}

func (s systemd) Refresh(ctx context.Context) error {
	s.removeOverrides()
	return systemctl(ctx, "daemon-reload")
}

func (systemd) Restart(ctx context.Context) error { return systemctl(ctx, "restart", unitName) }
func (systemd) Stop(ctx context.Context) error    { return systemctl(ctx, "stop", unitName) }

func (s systemd) Enable(ctx context.Context, restart bool) error {
	s.removeOverrides()
	verb := "start"
	if restart {
		verb = "restart"
	}
	// systemd 257 warns of a changed unit unless the reload comes after enable.
	for _, args := range [][]string{{"enable", "--no-reload", unitName}, {"daemon-reload"}, {verb, unitName}} {
		if err := systemctl(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

func (systemd) EnableConnectors(ctx context.Context, names []string) error {
	return systemctl(ctx, append([]string{"enable", "--now", "--"}, names...)...)
}

func (systemd) Suspend(ctx context.Context) (resume func() error, _ error) {
	list, err := output(ctx, "systemctl", "list-units", "--plain", "--no-legend", "--full", "--state=active,activating,reloading",
		unitName, "bucket-relay-each@*", "bucket-relay-fetch@*")
	if err != nil || list == "" {
		return func() error { return nil }, err
	}
	var units []string
	for line := range strings.Lines(list) {
		name, _, _ := strings.Cut(strings.TrimSpace(line), " ")
		units = append(units, name)
	}
	forUnits := func(verb string) error { return systemctl(ctx, append([]string{verb}, units...)...) }
	return func() error { return forUnits("start") }, forUnits("stop")
}

func systemctl(ctx context.Context, args ...string) error {
	_, err := output(ctx, "systemctl", args...)
	return err
}

// output runs a program and returns what it prints.
func output(ctx context.Context, program string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, program, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, strings.TrimSpace(string(exit.Stderr)))
	}
	return strings.TrimSpace(string(out)), err
}
