package consensus

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// raftLog forwards raft's messages to slog. Each record has the message "raft" and raft's text in
// the attribute "event". Raft's own attributes are converted to snake case and put in the group
// "raft", so that their names cannot collide with ours or slog's.
type raftLog struct{ log *slog.Logger }

func newRaftLogger(l *slog.Logger) hclog.Logger {
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	logger.RegisterSink(raftLog{l})
	return logger
}

// Accept implements hclog.SinkAdapter.
func (r raftLog) Accept(_ string, level hclog.Level, event string, args ...any) {
	l := slog.LevelDebug
	switch {
	case slices.ContainsFunc(demotedPrefixes, func(begin string) bool { return strings.HasPrefix(event, begin) }):
	case level == hclog.Error:
		l = slog.LevelError
	case level == hclog.Warn:
		l = slog.LevelWarn
	case level == hclog.Info:
		l = slog.LevelInfo
	}
	if r.log.Enabled(context.Background(), l) {
		r.log.LogAttrs(context.Background(), l, "raft",
			slog.String("event", event), slog.Attr{Key: "raft", Value: slog.GroupValue(attrs(args)...)})
	}
}

// demotedPrefixes lists the prefixes of raft messages that are demoted to debug level. Raft logs them
// on every attempt, and the node already reports the same conditions once.
var demotedPrefixes = []string{
	// Failed requests to or from an unreachable peer. Package wire reports these.
	"failed to appendEntries to", "failed to heartbeat to", "failed to make requestVote RPC",
	"failed to make requestPreVote RPC", "failed to install snapshot", "failed to send snapshot to", "failed to contact",
	"unable to get address for server, using fallback", "failed to decode incoming command", "failed to flush response",
	// Election rounds. The node logs the leader, or that there is none.
	"heartbeat timeout reached", "no known peers, aborting election", "not part of stable configuration",
	"entering candidate state", "entering follower state", "entering leader state", "pre-vote successful",
	"pre-vote campaign failed", "election won", "Election timeout reached", "new leader elected, stepping down",
	"rejecting vote request since", "rejecting pre-vote request since", "duplicate requestVote",
	"peer has newer term, stopping replication", "removed ourself, transitioning to follower",
	// A new or returning peer is catching up. Health reports its lag.
	"failed to get previous log", "previous log term mis-match", "appendEntries rejected, sending older logs", "clearing log suffix",
}

// attrs converts alternating names and values to attributes. An unpaired value is named "extra".
func attrs(args []any) []slog.Attr {
	out := make([]slog.Attr, 0, (len(args)+1)/2)
	for len(args) > 0 {
		if len(args) == 1 {
			return append(out, slog.Any("extra", logValue(args[0])))
		}
		key := strings.NewReplacer("-", "_", " ", "_").Replace(fmt.Sprint(args[0]))
		out = append(out, slog.Any(strings.ToLower(key), logValue(args[1])))
		args = args[2:]
	}
	return out
}

// logValue converts v to an immutable value that every log handler can format.
func logValue(v any) any {
	switch v := v.(type) {
	case hclog.Format:
		if len(v) > 0 {
			if format, ok := v[0].(string); ok {
				return fmt.Sprintf(format, v[1:]...)
			}
		}
		return fmt.Sprint(v...)
	case string, bool, int, int64, uint64, float64:
		return v
	}
	return fmt.Sprint(v)
}
