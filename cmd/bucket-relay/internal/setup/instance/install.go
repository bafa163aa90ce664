package instance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

const (
	trialDir = ".check"
	// startPatience ends the wait for a process that runs but is still recovering its files.
	startPatience = 15 * time.Second
	pollInterval  = 100 * time.Millisecond
)

// Install tries the plan as the service, with checkFlags in front of its arguments. If that succeeds, it writes the
// files and restarts the instance. isWorking reports whether any process has taken up the instance's work.
func (p *Plan) Install(ctx context.Context, checkFlags []string, isWorking func() bool) error {
	if err := p.validate(); err != nil {
		return err
	}
	if isWorking() && !p.IsActive(ctx) {
		return fmt.Errorf("another '%s' is already running for these files; stop it, and repeat this command", p.Command)
	}
	options, err := readOptions(p.Instance)
	if err != nil {
		return err
	}
	if p.Settings.IsStage {
		if err := service.CreateStageGroup(ctx); err != nil {
			return err
		}
	}
	undo, err := p.handOverJournals()
	if err != nil {
		return errors.Join(err, undo())
	}
	if err := p.try(ctx, withArgs(options, slices.Concat(checkFlags, p.Args))); err != nil {
		return errors.Join(err, undo())
	}
	ctx = context.WithoutCancel(ctx) // an interrupt must not separate the files from the restart
	if err := p.commit(ctx, withArgs(options, p.Args)); err != nil {
		return fmt.Errorf("%w\nThe service %s is incomplete; fix the cause, and repeat this command", err, p.Unit())
	}
	for began := time.Now(); p.IsActive(ctx); time.Sleep(pollInterval) {
		if isWorking() || time.Since(began) > startPatience {
			return nil
		}
	}
	return fmt.Errorf("the service %s is installed, but has stopped:\n%s", p.Unit(), p.Log(ctx))
}

// handOverJournals gives root's files in the journals to the service's user. Links and special files keep their owner,
// because they may stand for something outside the journal. undo is never nil.
func (p *Plan) handOverJournals() (undo func() error, err error) {
	var steps []func() error
	for _, path := range p.Journals {
		wasRoots := perm.OwnerOf(path).UID == 0 // otherwise undoing would also take the service's own files
		step, failure := perm.Handover{Path: path, From: userdb.ByID(0), To: p.definition.User, NoFollow: true, PlainOnly: true}.Apply()
		if err = errors.Join(err, failure); step != nil && wasRoots {
			steps = append(steps, step)
		}
	}
	return func() (err error) {
		for _, step := range steps {
			err = errors.Join(err, step())
		}
		return err
	}, err
}

func (p *Plan) try(ctx context.Context, options string) (err error) {
	dir := filepath.Join(p.Dir(), trialDir)
	defer func() {
		err = errors.Join(err, safepath.RemoveAll(dir))
		if options, _ := readOptions(p.Instance); options == "" {
			_ = safepath.Remove(p.Dir()) // it stays if the operator has files in it
			_ = safepath.Remove(p.Home())
		}
	}()
	if err := p.write(dir, options); err != nil {
		return err
	}
	printed, err := p.definition.Try(ctx, p.Settings, trialDir)
	if err != nil {
		return fmt.Errorf("nothing was changed, because the check as the service's user %s has failed:\n%w", p.definition.User.Name, err)
	}
	if printed != "" {
		p.Notes = append(p.Notes, strings.Split(printed, "\n")...)
	}
	return nil
}

func (p *Plan) commit(ctx context.Context, options string) error {
	if err := makeDir(filepath.Dir(p.DropInFile()), 0o755); err != nil {
		return err
	}
	if err := safepath.ReplaceFile(p.DropInFile(), []byte(p.Settings.DropIn(p.Command)), 0o644, -1, -1); err != nil {
		return err
	}
	if err := p.write(p.Dir(), options); err != nil {
		return err
	}
	return p.Enable(ctx)
}

// write stores the plan's files in the instance's directory or below it, and removes the files of an earlier plan.
func (p *Plan) write(dir, options string) error {
	parent := filepath.Dir(p.Dir())
	err := errors.Join(makeDir(service.ConfigDir, 0o755), makeDir(parent, 0o700),
		safepath.Chmod(parent, 0o700), makeDir(p.Dir(), 0o755), makeDir(dir, 0o755))
	if err != nil {
		return err
	}
	uid, gid := p.definition.User.IDs()
	written := []string{service.EnvironmentFile}
	for name, content := range p.credentials {
		if err := safepath.ReplaceFile(filepath.Join(dir, name), content, 0o600, uid, gid); err != nil {
			return err
		}
		written = append(written, name)
	}
	if err := writePrivate(dir, service.EnvironmentFile, assignments(p.Variables)); err != nil {
		return err
	}
	if err := writePrivate(dir, service.OptionsFile, options); err != nil {
		return err
	}
	return removeOwnFiles(dir, written)
}

// Remove stops an instance, and deletes what [Plan.Install] writes. It returns the directories that remain because they
// hold files of the operator or the command. It is safe to repeat after an error.
func Remove(ctx context.Context, i service.Instance) (kept []string, _ error) {
	options, err := readOptions(i)
	if err != nil {
		return nil, err
	}
	if err := i.Disable(ctx); err != nil {
		return nil, err
	}
	err = errors.Join(safepath.RemoveAll(i.DropInFile()), safepath.RemoveAll(filepath.Join(i.Dir(), trialDir)), removeOwnFiles(i.Dir(), nil))
	if err != nil {
		return nil, err
	}
	if err := removeLinks(i.Dir(), i.Home()); err != nil {
		return nil, err
	}
	if rest := withoutArgs(options); strings.TrimSpace(rest) != "" {
		err = writePrivate(i.Dir(), service.OptionsFile, rest)
	} else {
		err = safepath.Remove(filepath.Join(i.Dir(), service.OptionsFile))
	}
	for _, dir := range []string{i.Dir(), filepath.Dir(i.DropInFile()), i.Home()} {
		if err := safepath.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			kept = append(kept, dir)
		}
	}
	return kept, err
}

// ownFiles lists the files that a plan can store. A name of the operator may have the same prefix.
var ownFiles = []string{
	"environment", "identity", "identity-cert.pub", "passphrase-file", "password-file", "known-hosts", "aws-credentials", "aws-config",
	"invitation",
}

func removeOwnFiles(dir string, except []string) (err error) {
	for _, name := range ownFiles {
		if !slices.Contains(except, ownPrefix+name) {
			err = errors.Join(err, safepath.RemoveAll(filepath.Join(dir, ownPrefix+name)))
		}
	}
	return err
}

func writePrivate(dir, name, text string) error {
	return safepath.ReplaceFile(filepath.Join(dir, name), []byte(text), 0o600, -1, -1)
}

// makeDir durably creates a directory unless it exists.
func makeDir(path string, mode os.FileMode) error {
	if exists(path) {
		return nil
	}
	return errors.Join(safepath.CreateDir(path, mode, -1, -1), safepath.SyncDir(filepath.Dir(path)))
}

var (
	// argsAssignment matches ARGS in an environment file. See EnvironmentFile in systemd.exec(5).
	argsAssignment = regexp.MustCompile(`(?ms)^[ \t]*ARGS=(?:"(?:\\.|[^"\\])*"|'[^']*')*(?:\\.|[^\n\\])*\n?`)
	plainArgument  = regexp.MustCompile(`^[\w@%+=:,./{}~-]+$`)
)

// withoutArgs returns the operator's part of an options file.
func withoutArgs(options string) string { return argsAssignment.ReplaceAllString(options, "") }

// withArgs returns an options file with other arguments. systemd removes one level of quotes when it reads the file,
// and another when it splits $ARGS.
func withArgs(options string, args []string) string {
	words := slices.Clone(args)
	for i, word := range words {
		if !plainArgument.MatchString(word) {
			words[i] = "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(word) + "'"
		}
	}
	return assignments(map[string]string{"ARGS": strings.Join(words, " ")}) + withoutArgs(options)
}

// assignments returns the text of an environment file.
func assignments(variables map[string]string) string {
	var text strings.Builder
	escaper := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "`", "\\`", `$`, `\$`)
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		text.WriteString(name + `="` + escaper.Replace(variables[name]) + "\"\n")
	}
	return text.String()
}

// fitsVariable reports whether every version of systemd accepts a text in the value of a variable.
func fitsVariable(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' })
}
