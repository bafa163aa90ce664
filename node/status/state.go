package status

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Phase is the lifecycle phase of a node. A phase other than Running is the reason why the node is not ready.
type Phase string

// The phases, in order.
const (
	Starting Phase = "starting"
	Running  Phase = ""
	Stopping Phase = "stopping"
)

// State is the part of a node's status that is independent of its network and spools. The node
// updates it, and a Reporter reads it. Safe for concurrent use.
type State struct {
	log     *slog.Logger
	version string
	started time.Time

	configuring sync.Mutex // held while cfg is replaced, even on a hung disk; acquired before mu

	mu       sync.Mutex // guards the fields below
	phase    Phase
	space    diskguard.Space  // of the data directory
	unsaved  error            // why a state file in the data directory is not written yet
	cfg      config.Config    // the last applied configuration, with its logged warnings
	loaded   time.Time        // when a configuration was last applied
	loadErr  string           // why the last reload failed; empty if it succeeded
	restart  []string         // changes that need a restart
	failures []health.Failure // outboxes and inboxes that the last reload could not open or close
	keptKeys spool.Condition  // why the node keeps network keys that its key file lacks; zero if it does not
}

// NewState returns the state of a node that is starting now.
func NewState(version string, log *slog.Logger) *State {
	now := time.Now()
	return &State{log: log, version: version, started: now, loaded: now, phase: Starting}
}

// Phase returns the node's phase.
func (s *State) Phase() Phase {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.phase
}

// SetPhase records the node's phase.
func (s *State) SetPhase(p Phase) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.phase = p
}

// SetSpace records the free space of the data directory.
func (s *State) SetSpace(space diskguard.Space) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.space = space
}

// SetUnsaved records why a state file in the data directory is not written yet. A nil err clears the record.
func (s *State) SetUnsaved(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsaved = err
}

// Reloaded records a successful reload, with the changes that need a restart and the failures.
func (s *State) Reloaded(restart []string, failures []health.Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loaded = time.Now()
	s.loadErr = ""
	s.restart = restart
	s.failures = failures
}

// SetFailures records the failures of a change of outboxes and inboxes that was no reload.
func (s *State) SetFailures(failures []health.Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures = failures
}

// SetKeptKeys records why the node keeps network keys that its key file lacks. The zero Condition clears the record.
func (s *State) SetKeptKeys(c spool.Condition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keptKeys = c
}

// NotReloaded records why a configuration could not be loaded. A nil err clears the record.
func (s *State) NotReloaded(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.loaded = time.Now()
		s.loadErr = ""
		return
	}
	first, more, _ := strings.Cut(err.Error(), "\n")
	s.loadErr = first
	if n := strings.Count(more, "\n") + 1; n > 1 {
		s.loadErr += fmt.Sprintf(" (and %d more errors)", n)
	} else if more != "" {
		s.loadErr += " (and 1 more error)"
	}
}

// Config returns the last argument of SetConfig, or the zero Config.
func (s *State) Config() config.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg
}

// SetConfig records a new configuration and logs its new warnings. It examines the configured
// directories, so it blocks if one of their disks hangs.
func (s *State) SetConfig(next config.Config) {
	s.configuring.Lock()
	defer s.configuring.Unlock()
	s.setConfigLocked(next)
}

// WarningLoop refreshes the warnings daily until ctx ends, because some depend on the time, such as
// the warning about an expiring certificate.
func (s *State) WarningLoop(ctx context.Context) {
	tick := time.NewTicker(24 * time.Hour)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.configuring.Lock()
			s.setConfigLocked(s.Config())
			s.configuring.Unlock()
		}
	}
}

// LogWarnings logs configuration warnings.
func (s *State) LogWarnings(all config.Problems) {
	for _, w := range all {
		s.log.Warn("configuration", "file", w.File, "line", w.Line, "warning", w.Message, "remedy", w.Remedy)
	}
}

// setConfigLocked is called with configuring held.
func (s *State) setConfigLocked(next config.Config) {
	known := s.Config().Warnings
	next.Warnings = next.FindWarnings() // without mu: it examines directories, whose disks may hang
	s.mu.Lock()
	s.cfg = next
	s.mu.Unlock()
	s.LogWarnings(slices.DeleteFunc(slices.Clone(next.Warnings), func(w config.Problem) bool {
		return slices.ContainsFunc(known, func(k config.Problem) bool { return k.Message == w.Message })
	}))
}

// fill sets the fields of a status response that the State holds.
func (s *State) fill(st *httpapi.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st.Version = s.version
	st.UptimeS = time.Since(s.started).Seconds()
	st.Disk = httpapi.DiskOf(s.space.FreeBytes, s.space.SizeBytes, s.space.ReserveBytes)
	st.Loading = httpapi.Loading{Loaded: s.loaded.UTC(), NotReloaded: s.loadErr, NeedsRestart: s.restart}
}

// issues reports a full or unwritable data directory, the failures of the last reload, and the configuration's warnings.
func (s *State) issues(node health.Subject, dataDir string) (all []health.Issue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.space.Shortage != "" {
		all = append(all, node.Issue("data_dir", spool.Stuck(spool.CodeDisk, "the disk of data_dir is full: "+s.space.Shortage,
			fmt.Sprintf("free space on the disk of %s; files are still relayed, but changes to the network may be delayed and the file history may lose events", dataDir))))
	}
	if s.unsaved != nil {
		all = append(all, node.Issue("data_dir: unsaved", spool.Stuck(spool.CodeDisk, "cannot save the node's state: "+s.unsaved.Error(),
			fmt.Sprintf("check that the disk of %s works and has free space; files are still relayed, and the node retries the write", dataDir))))
	}
	if s.loadErr != "" {
		all = append(all, node.Issue("configuration", spool.Stuck(spool.CodeConfiguration, "the configuration was not reloaded, so the previous one stays in effect: "+s.loadErr,
			message.Format("correct the file until %s reports no errors, then reload", message.Run("check")))))
	}
	if s.keptKeys.Reason != "" {
		all = append(all, node.Issue("key_file", s.keptKeys))
	}
	for _, u := range s.cfg.Unmet {
		if u.Failed() {
			all = append(all, node.Issue("managed: "+u.Scope, spool.Stuck(spool.CodeConfiguration, u.Problem.Message, u.Problem.RemedyText())))
		}
	}
	for _, f := range s.failures {
		all = append(all, node.Issue("reload: "+f.Cause, spool.Stuck(spool.CodeConfiguration, f.Reason,
			message.Format("fix this error, then run %s; no restart is needed", message.Run("reload")))))
	}
	for _, w := range s.cfg.Warnings {
		issue := node.Issue("setting: "+w.Place()+" "+w.Message, spool.Waiting(spool.CodeSetting, w.Text(), ""))
		issue.IsLogged = true // by setConfigLocked
		all = append(all, issue)
	}
	if len(s.restart) > 0 {
		all = append(
			all,
			node.Issue(
				"restart",
				spool.Waiting(spool.CodeSetting, "changed settings are not in effect yet: "+strings.Join(s.restart, ", "), "restart the node").WithCause(httpapi.CauseRestart),
			),
		)
	}
	return all
}
