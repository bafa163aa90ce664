package connectorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/machine/service/device"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

const serviceHelp = `With sudo and --start, the command line becomes a systemd service. Repeat the
whole command to change the service, and use --stop to remove it.`

// checkFlag makes the command test its arguments and exit. --start passes it to the trial of the service.
const checkFlag = "check-service"

// mentionedFlag names a device that the trial tests, but does not require.
const mentionedFlag = "check-device"

var errAllowTakesOne = errors.New("--allow takes one path; repeat the flag, or put a pattern of devices in quotes, as in --allow '/dev/nvidia*'")

// serviceFlags are the flags that turn each, fetch or work into a service.
type serviceFlags struct {
	start, stop, check bool
	allow, env         []string
	mentioned          []string
	hostKey            string
	set                *pflag.FlagSet
}

// job is the part of --start and --stop that differs between each, fetch and work.
type job struct {
	// identity distinguishes a service from the others. The source of files is first.
	identity []string
	// identify returns the identity of an instance, and the arguments that select it for --stop. Both are nil if the
	// instance has no arguments.
	identify  func(instance.Installed) (identity, args []string)
	nameHint  string
	url       string // of the server, or ""
	server    *serverFlags
	isWorking func() bool
	omitted   []string // the names of further flags that the service does not get
	// complete adds the job's paths to a plan. It returns the arguments before and after the flags.
	complete func(p *instance.Plan) (first string, last []string, err error)
	// afterStop tidies up, and returns notes for the operator.
	afterStop func() []string
	// afterChange returns notes about the service that --start has replaced. It may be nil.
	afterChange func() []string
}

// register adds the flags. Only a command that logs in to SFTP servers gets --host-key.
func (s *serviceFlags) register(cmd *cobra.Command) {
	f := pflag.NewFlagSet("service", pflag.ContinueOnError)
	f.BoolVar(&s.start, "start", false, "install this command line as a service and start it, or change that service")
	f.BoolVar(&s.stop, "stop", false, "stop that service, and remove it with its copies of the credentials")
	f.StringArrayVar(&s.allow, "allow", nil, "with --start, open the sandbox for this further `PATH`, which may be a device; may be repeated")
	f.StringArrayVar(&s.env, "env", nil, "with --start, give the service the variable `NAME=VALUE`, or NAME with its current value; may be repeated")
	completed := []string{"env"}
	if cmd.Name() != service.Worker {
		f.StringVar(&s.hostKey, "host-key", "", "with --start, trust the SFTP server's host key if it has this `FINGERPRINT`, without asking")
		completed = append(completed, "host-key")
	}
	f.BoolVar(&s.check, checkFlag, false, "test the arguments and exit")
	f.Lookup(checkFlag).Hidden = true
	f.StringArrayVar(&s.mentioned, mentionedFlag, nil, "test this device too")
	f.Lookup(mentionedFlag).Hidden = true
	s.set = f
	cli.AddFlagGroup(cmd, "Flags for a service", f)
	cli.NoCompletion(cmd, completed...)
}

func (s *serviceFlags) validate(flags *pflag.FlagSet, url string) error {
	if !s.start && !s.stop {
		if name := usedFlag(s.set); name != "" && !s.check {
			return fmt.Errorf("--%s needs --start", name)
		}
		return nil
	}
	for _, name := range []string{"once", "dry-run", "skip-existing", "retire"} {
		if flags.Changed(name) {
			return fmt.Errorf("--%s cannot be combined with --start or --stop: run it separately", name)
		}
	}
	switch {
	case s.start && s.stop:
		return errors.New("--start cannot be combined with --stop")
	case s.hostKey != "" && !strings.HasPrefix(url, "sftp://"):
		return errors.New("--host-key needs an sftp:// URL")
	case slices.Contains(s.allow, ""):
		return errors.New("--allow is empty")
	}
	return nil
}

var variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// variables returns the values of --env. No error quotes a value.
func (s *serviceFlags) variables() (map[string]string, error) {
	all := map[string]string{}
	for _, text := range s.env {
		name, value, hasValue := strings.Cut(text, "=")
		if !variableName.MatchString(name) || name == "ARGS" {
			return nil, errors.New("--env needs NAME=VALUE or NAME, where NAME has only letters, digits and underscores and is not ARGS")
		}
		if !hasValue {
			if value, hasValue = os.LookupEnv(name); !hasValue {
				return nil, fmt.Errorf("--env %s: the variable is not set; sudo passes it on with --preserve-env=%[1]s", name)
			}
		}
		all[name] = value
	}
	return all, nil
}

// run carries out --start or --stop.
func (s *serviceFlags) run(ctx context.Context, c *cli.Call, j job) error {
	command := c.Cmd.Name()
	if os.Geteuid() > 0 { // it is -1 on Windows
		return errors.New("only root can change a service: repeat the command with sudo")
	}
	if !service.HasTemplate(ctx, command) {
		return fmt.Errorf("--start and --stop need systemd and the package's unit bucket-relay-%s@.service; without them, run the command under another supervisor", command)
	}
	unlock, err := instance.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	all, err := instance.List(command)
	if err != nil {
		return err
	}
	i, isInstalled := j.find(ctx, all)
	switch {
	case s.stop && !isInstalled:
		return errors.New(strings.Join(append([]string{"no service matches these arguments"}, j.describe(all, "")...), "\n"))
	case s.stop:
		return stopService(ctx, c, j, i.Instance)
	case !isInstalled:
		i.Instance = service.Instance{Command: command, Name: instance.FreeName(j.nameHint, all)}
	}
	result, err := s.install(ctx, c, j, i.Instance)
	if err != nil {
		return err
	}
	_, args := j.identify(instance.Installed{Instance: i.Instance, Args: result.Args})
	result.StopCommand = stopCommand(command, args)
	if isInstalled {
		result.Action = "changed"
	} else {
		result.Notes = append(result.Notes, j.describe(all, j.identity[0])...)
	}
	if j.afterChange != nil {
		result.Notes = append(result.Notes, j.afterChange()...)
	}
	return cli.Show(c, result, nil, printServiceResult)
}

func (s *serviceFlags) install(ctx context.Context, c *cli.Call, j job, i service.Instance) (none serviceResult, _ error) {
	definition, err := i.Load(ctx)
	if err != nil {
		return none, err
	}
	p := instance.NewPlan(i, definition)
	p.Variables, err = s.variables()
	if err != nil {
		return none, cli.Usage(err)
	}
	first, last, err := j.complete(p)
	if err != nil {
		return none, err
	}
	for _, path := range s.allow {
		if err := p.Allow(path); err != nil {
			return none, fmt.Errorf("--allow: %w", err)
		}
	}
	if err := s.addCredentials(ctx, c, j, p); err != nil {
		return none, err
	}
	p.Args = slices.Concat([]string{first}, s.flagsForService(c.Cmd.Flags(), j.omitted), last)
	checkFlags := []string{"--" + checkFlag}
	for _, path := range p.Needed {
		checkFlags = append(checkFlags, "--allow="+path)
	}
	for _, path := range p.Mentioned {
		checkFlags = append(checkFlags, "--"+mentionedFlag+"="+path)
	}
	if err := p.Install(ctx, checkFlags, j.isWorking); err != nil {
		return none, err
	}
	return serviceResult{
		Action:     "started",
		Unit:       i.Unit(),
		User:       definition.User.Name,
		Dir:        i.Dir(),
		Args:       p.Args,
		Writable:   p.Settings.Writable,
		Readable:   p.Settings.Readable,
		Devices:    service.DeviceNodes(p.Settings.Devices),
		LogCommand: logCommand(i.Unit()),
		Notes:      p.Notes,
	}, nil
}

// flagsForService returns the given flags with their present values, except for the flags that concern only this call.
func (s *serviceFlags) flagsForService(flags *pflag.FlagSet, omitted []string) []string {
	return givenFlags(flags, func(name string) bool {
		return s.set.Lookup(name) == nil && name != "json" && !slices.Contains(omitted, name)
	})
}

// givenFlags returns the arguments that repeat the wanted flags of a command line.
func givenFlags(flags *pflag.FlagSet, isWanted func(name string) bool) (args []string) {
	flags.Visit(func(f *pflag.Flag) {
		if !isWanted(f.Name) {
			return
		}
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			switch isSwitch := f.NoOptDefVal != ""; {
			case isSwitch && value == f.NoOptDefVal:
				args = append(args, "--"+f.Name)
			case isSwitch, value == "":
				args = append(args, "--"+f.Name+"="+value)
			default:
				args = append(args, "--"+f.Name, value)
			}
		}
	})
	return args
}

// finishCheck completes the trial of a service, given the result of the command's own check. --start shows the output.
func (s *serviceFlags) finishCheck(c *cli.Call, err error) error {
	for _, path := range slices.Concat(s.allow, s.mentioned) {
		notes, failure := checkOpened(path)
		if slices.Contains(s.allow, path) {
			err = errors.Join(err, failure)
		} else if failure != nil {
			notes = append(notes, failure.Error())
		}
		for _, note := range notes {
			fmt.Fprintln(c.Stderr, note)
		}
	}
	if err == nil {
		return nil
	}
	fmt.Fprintln(c.Stderr, err)
	if errors.Is(err, os.ErrNotExist) {
		fmt.Fprintln(c.Stderr, "If the path exists, the sandbox hides it: open it with --allow.")
	}
	return cli.ErrShown
}

// checkOpened tests a path for which --start has opened the sandbox. It returns notes for the operator.
func checkOpened(path string) (notes []string, _ error) {
	devices, err := device.Find(path)
	switch {
	case err == nil:
		return devices.Check()
	case !errors.Is(err, device.ErrOrdinary):
		return nil, fmt.Errorf("inside the sandbox, %w; check the unit's drop-ins for a setting that hides the device", err)
	}
	user := userdb.OwnName()
	if err := perm.CheckReadable(path); err != nil {
		return nil, fmt.Errorf("cannot read %s (%w); let the user %s read it", path, err, user)
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.IsDir() && errors.Is(perm.CheckWritable(path), os.ErrPermission) {
		notes = append(notes, fmt.Sprintf("the service may only read %s; to let it write, run: sudo %s", path, cli.CommandLine("grant", user, path)))
	}
	return notes, nil
}

func stopService(ctx context.Context, c *cli.Call, j job, i service.Instance) error {
	kept, err := instance.Remove(ctx, i)
	if err != nil {
		return err
	}
	result := serviceResult{Action: "removed", Unit: i.Unit(), Notes: j.afterStop()}
	for _, dir := range kept {
		result.Notes = append(result.Notes, dir+" remains, because it has files or settings that --start has not written")
	}
	return cli.Show(c, result, nil, printServiceResult)
}

// installedFlags parses the arguments of an instance with a new command.
func installedFlags(cmd *cobra.Command, i instance.Installed) *pflag.FlagSet {
	flags := cmd.Flags()
	flags.ParseErrorsAllowlist.UnknownFlags = true
	_ = flags.Parse(i.Args) // an instance with a mistake must be repairable too
	return flags
}

// byArguments returns job.identify for a command whose identity is its canonical arguments.
func byArguments(newCommand func() *cobra.Command, canonical func(*pflag.FlagSet) []string) func(instance.Installed) (_, _ []string) {
	return func(i instance.Installed) (identity, args []string) {
		if flags := installedFlags(newCommand(), i); flags.NArg() > 0 {
			identity = canonical(flags)
		}
		return identity, identity
	}
}

// find returns the instance with the job's identity. Among several, it prefers a running instance.
func (j job) find(ctx context.Context, all []instance.Installed) (found instance.Installed, ok bool) {
	for _, i := range all {
		identity, _ := j.identify(i)
		if slices.Equal(identity, j.identity) && (!ok || i.IsActive(ctx)) {
			found = i
			ok = true
		}
	}
	return found, ok
}

// describe returns a sentence for each instance with the given source of files, or for every instance if source is "".
func (j job) describe(all []instance.Installed, source string) (sentences []string) {
	for _, i := range all {
		if identity, args := j.identify(i); identity != nil && (source == "" || identity[0] == source) {
			sentences = append(sentences, fmt.Sprintf("the service %s remains; to remove it, run: %s", i.Unit(), stopCommand(i.Command, args)))
		}
	}
	return sentences
}

// serviceResult is the output of --start and --stop.
type serviceResult struct {
	Action      string   `json:"action"` // started, changed or removed; stopped if there was no service
	Unit        string   `json:"unit"`
	Inbox       string   `json:"inbox,omitempty"` // set in place of Unit if there was no service
	User        string   `json:"user,omitempty"`
	Dir         string   `json:"dir,omitempty"` // has the options and credentials
	Args        []string `json:"args,omitempty"`
	Writable    []string `json:"writable,omitempty"` // opened in the sandbox
	Readable    []string `json:"readable,omitempty"`
	Devices     []string `json:"devices,omitempty"`
	LogCommand  string   `json:"log_command,omitempty"`
	StopCommand string   `json:"stop_command,omitempty"`
	Notes       []string `json:"notes,omitempty"`
}

func printServiceResult(w io.Writer, r serviceResult) {
	if r.Inbox != "" {
		fmt.Fprintf(w, "'each' no longer serves %s\n", console.Printable(r.Inbox))
	} else {
		fmt.Fprintf(w, "%s the service %s\n", r.Action, r.Unit)
	}
	for _, row := range [][2]string{
		{"arguments", shellWords(r.Args)}, {"user", r.User}, {"settings", r.Dir}, {"opened", shellWords(r.Writable)},
		{"read-only", shellWords(r.Readable)}, {"devices", shellWords(r.Devices)}, {"log", r.LogCommand}, {"remove", r.StopCommand},
	} {
		if row[1] != "" {
			fmt.Fprintf(w, "  %-9s  %s\n", row[0], console.Printable(row[1]))
		}
	}
	for _, note := range r.Notes {
		fmt.Fprintln(w, "note:", console.Printable(note))
	}
}

func shellWords(words []string) string {
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, config.ShellWord(word))
	}
	return strings.Join(quoted, " ")
}

func logCommand(unit string) string { return "sudo journalctl -u " + config.ShellWord(unit) }

func stopCommand(command string, identity []string) string {
	return cli.CommandLine(slices.Concat([]string{command}, identity, []string{"--stop"})...)
}
