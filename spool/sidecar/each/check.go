package each

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// Check verifies that this process can use the directories, and can start the command or use the destination. It takes
// no file and runs no command, so it works beside a running runner.
func Check(ctx context.Context, cfg Config) error {
	cfg, err := cfg.resolve()
	if err != nil {
		return err
	}
	if err := checkInboxAccess(cfg); err != nil {
		return err
	}
	if cfg.Share {
		err = checkShare(cfg)
	} else if cfg.Out != "" {
		err = sidecar.CheckWritable(cfg.Out)
	}
	if err != nil {
		return err
	}
	if cfg.To != nil {
		return cfg.To.Check(ctx)
	}
	return checkProgram(cfg.Command[0])
}

func checkInboxAccess(cfg Config) error {
	if cfg.awaitsInbox() {
		return nil
	}
	if err := sidecar.CheckWritable(cfg.Inbox); err != nil {
		return err
	}
	if err := checkJournal(cfg); err != nil {
		return spool.ErrorAt("inbox", cfg.Inbox, withPermissionRemedy(err))
	}
	return nil
}

func checkJournal(cfg Config) (err error) {
	dir, err := cfg.seams.open(cfg.Inbox)
	if err != nil {
		return err
	}
	root := disk.NewTree(dir)
	defer func() { err = errors.Join(err, root.Close()) }()
	relay, err := openRelay(root)
	if err != nil {
		return err
	}
	if cfg.Ordered {
		err = checkNumbered(root)
	}
	return errors.Join(err, perm.CheckWritable(filepath.Join(relay.Path(), journalDir)), relay.Close())
}

// programHeadBytes is how much of a program Linux reads to find its interpreter.
const programHeadBytes = 256

// checkProgram verifies that a script is readable and has an interpreter. Running it could have effects.
func checkProgram(name string) error {
	path, err := exec.LookPath(name)
	if err != nil {
		return err
	}
	f, err := safepath.Open(path)
	if err != nil {
		return err
	}
	head, err := io.ReadAll(io.LimitReader(f, programHeadBytes))
	isBinary := strings.Contains(string(head), "\x00")
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	line, _, _ := strings.Cut(string(head), "\n")
	line, isScript := strings.CutPrefix(line, "#!")
	words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' }) // a carriage return is part of the name
	switch {
	case isBinary && !isScript:
		return nil
	case !isScript || len(words) == 0:
		return fmt.Errorf("the script %s names no interpreter: begin it with a line such as #!/bin/sh", path)
	}
	interpreter := words[0]
	if filepath.Base(interpreter) == "env" && len(words) == 2 {
		interpreter = words[1]
	}
	if _, err := exec.LookPath(interpreter); err != nil {
		return fmt.Errorf("the interpreter of %s cannot run: %w", path, err)
	}
	return nil
}
