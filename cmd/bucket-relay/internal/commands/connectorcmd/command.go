package connectorcmd

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// registerCommandFlags declares the flags that are the same for each and work.
func registerCommandFlags(cmd *cobra.Command, cfg *each.Config) {
	f := cmd.Flags()
	f.BoolVar(&cfg.Scratch, "scratch", true, "give each attempt an empty directory as its current directory and $TMPDIR, and delete it afterwards")
	f.Bool("discard-files", false, "let a command without output leave files in its current directory (default: only if you give --scratch)")
	f.StringVar((*string)(&cfg.Empty), "empty", "", "whether a success without output is a failure, or drops the file, as a filter needs: `fail|drop` (default: fail)")
	f.BoolVar(&cfg.KeepEmpty, "keep-empty", true, "publish an empty file for an empty input without output, such as a .done file")
	f.BoolVar(&cfg.KeepTime, "keep-time", false, "give each result the modification time of its input")
	f.BoolVar(&cfg.SendErrors, "send-errors", false, "let a site that has sent a file read what its command has printed, which may contain secrets")
	cli.CompleteFlag(cmd, "empty", cli.OneOf(string(each.EmptyFail), string(each.EmptyDrop)))
}

// isService reports whether this process is an instance of its command's packaged unit.
func isService(c *cli.Call) bool {
	return strings.HasPrefix(os.Getenv(service.UnitVariable), service.Instance{Command: c.Cmd.Name()}.Unit())
}

// prepareCommand completes and checks the valid command of each or work. hasOutput says that it has a place for results.
//
// A service must keep working after an upgrade, with the arguments that it has stored. --start therefore stores --scratch
// and --empty, and a service without them has the defaults under which it was installed.
func (s *serviceFlags) prepareCommand(c *cli.Call, cfg *each.Config, hasOutput bool) error {
	if len(cfg.Command) == 0 || s.check {
		return nil
	}
	warn := errorPrinter(c.Stderr, c.Cmd.Name())
	for _, warning := range cfg.Warnings() {
		warn(warning)
	}
	cfg.ChecksScratch = !discardsFiles(c.Cmd)
	if isService(c) && !s.start {
		if kept := keepFormerDefaults(c.Cmd, cfg, hasOutput); len(kept) > 0 {
			warn(fmt.Errorf("this service runs with %s, as it did before version 0.13.0; to get the safer defaults, repeat its command with --start",
				strings.Join(kept, " and ")))
		}
		return nil
	}
	if err := s.checkRelativeArguments(c, cfg, hasOutput); err != nil || !s.start {
		return err
	}
	return storeDefaults(c.Cmd, hasOutput)
}

// checkRelativeArguments rejects a command that would miss a file of the start directory, or write where nothing is kept.
func (s *serviceFlags) checkRelativeArguments(c *cli.Call, cfg *each.Config, hasOutput bool) error {
	paths, corrected := cfg.RelativeArguments(hasOutput)
	program := "bucket-relay"
	if s.start {
		paths = slices.DeleteFunc(paths, instance.IsRelativePath) // the service gets those as absolute paths
		program = "sudo " + program
	}
	if len(paths) == 0 {
		return nil
	}
	flags := givenFlags(c.Cmd.Flags(), func(string) bool { return true })
	line := slices.Concat([]string{c.Cmd.Name()}, c.Args[:c.Cmd.ArgsLenAtDash()], flags, []string{"--"}, corrected)
	return fmt.Errorf("the command runs in an empty directory, which is deleted afterwards, so %q needs an absolute path; run:\n  %s %s\n"+
		"If that argument is no path, start in another directory. With --scratch=false, all commands share one directory",
		paths[0], program, shellWords(line))
}

// discardsFiles reports whether the user has agreed that a command without output loses its files.
func discardsFiles(cmd *cobra.Command) bool {
	if flag := cmd.Flags().Lookup("discard-files"); flag.Changed {
		return flag.Value.String() == "true"
	}
	return cmd.Flags().Changed("scratch")
}

// storeDefaults marks the flags as given whose absence keepFormerDefaults would interpret.
func storeDefaults(cmd *cobra.Command, hasOutput bool) (err error) {
	f := cmd.Flags()
	mayLackOutput := !hasOutput || f.Lookup("empty").Value.String() == string(each.EmptyDrop)
	if mayLackOutput && !discardsFiles(cmd) {
		err = f.Set("discard-files", "false") // the stored --scratch would imply it
	}
	err = errors.Join(err, f.Set("scratch", f.Lookup("scratch").Value.String()))
	if hasOutput && !f.Changed("empty") {
		err = errors.Join(err, f.Set("empty", string(each.EmptyFail)))
	}
	return err
}

// keepFormerDefaults applies the defaults of the releases that did not store them, and returns those as flags. The command
// of such a service may read the files in its instance's directory, and may be a filter.
func keepFormerDefaults(cmd *cobra.Command, cfg *each.Config, hasOutput bool) (kept []string) {
	if !cmd.Flags().Changed("scratch") {
		cfg.Scratch = false
		kept = append(kept, "--scratch=false")
	}
	isStream := hasOutput && !cfg.HasResults
	if isStream && cfg.Empty == "" {
		cfg.Empty = each.EmptyDrop
		kept = append(kept, "--empty drop")
	}
	return kept
}
