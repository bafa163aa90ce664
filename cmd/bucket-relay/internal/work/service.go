package work

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// checkID stands for the token's id in the name of Check's directory, so that Check never resumes a worker's directory.
const checkID = "check"

// Check returns what would keep Run from working in cfg.Dir, which must be set. It does not join the pool, runs no
// command and leaves no file. Absent members only cause a call of Notify. It accepts an address of the probes that is in
// use, because the worker that Run will replace may have it.
func Check(ctx context.Context, cfg Config) error {
	if err := CheckProbes(cfg.HTTP); err != nil && !dial.Is(err, syscall.EADDRINUSE) {
		return err
	}
	servers, err := findServers(ctx, cfg)
	if err != nil {
		return err
	}
	d, _, err := prepareDirIn(cfg.Dir, checkID, cfg, servers)
	if err != nil {
		return fmt.Errorf("cannot work in %s: %w\nGive --dir a directory that the service's user can write to, "+
			"on a local file system with extended attributes and hard links", cfg.Dir, err)
	}
	trial := cfg.Each
	trial.Inbox = d.inbox()
	if len(cfg.Invitation.Send) > 0 {
		trial.Out = d.outbox()
	}
	return errors.Join(each.Check(ctx, trial), d.remove())
}

// CheckProbes returns why this process cannot listen at Config.HTTP, which may be "".
func CheckProbes(address string) error {
	if address == "" {
		return nil
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("--http: %w", err)
	}
	return listener.Close()
}

// Dirs returns the directories in parent of the workers with an invitation, whether they run or not.
func Dirs(parent string, inv setup.Invitation) (paths []string) {
	_, token, err := keyring.FromToken(inv.Token)
	if err != nil {
		return nil
	}
	entries, _ := os.ReadDir(parent) // it may not exist
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), dirPrefix+token.ID+"-") {
			paths = append(paths, filepath.Join(parent, e.Name()))
		}
	}
	return paths
}

// HasStartedSince reports whether a worker has prepared its directory in cfg.Dir after a time. It does not test the
// directory's lock, because a starting worker would then skip that directory.
func HasStartedSince(cfg Config, t time.Time) bool {
	for _, path := range Dirs(cfg.Dir, cfg.Invitation) {
		if info, err := os.Stat(filepath.Join(path, tokenFile)); err == nil && info.ModTime().After(t) {
			return true
		}
	}
	return false
}
