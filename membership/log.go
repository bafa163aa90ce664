package membership

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"regexp"
	"strings"
	"time"
)

// logQueue buffers log records that are produced under memberlist's lock or the pool's lock, so
// that a blocked terminal cannot stall gossip. writeLoop writes them. Records are dropped when the
// queue is full.
type logQueue struct {
	out           *slog.Logger
	onLibraryLine func(text string) // called first with each memberlist line; may be nil
	lines         chan slog.Record
}

const (
	maxLines = 256
	maxLine  = 512 // bytes kept of a memberlist line, which can include whole metadata
)

func newLogQueue(out *slog.Logger) *logQueue {
	if out == nil {
		out = slog.New(slog.DiscardHandler)
	}
	return &logQueue{out: out, lines: make(chan slog.Record, maxLines)}
}

// add queues a line. It never blocks.
func (q *logQueue) add(level slog.Level, msg string, attrs ...slog.Attr) {
	if !q.out.Enabled(context.Background(), level) {
		return
	}
	r := slog.NewRecord(time.Now(), level, msg, 0)
	r.AddAttrs(attrs...)
	select {
	case q.lines <- r:
	default:
	}
}

// writeLoop writes queued records until ctx ends, and then drains the queue.
func (q *logQueue) writeLoop(ctx context.Context) {
	for {
		select {
		case r := <-q.lines:
			_ = q.out.Handler().Handle(context.Background(), r) // a logging error cannot be reported
		case <-ctx.Done():
			for len(q.lines) > 0 {
				_ = q.out.Handler().Handle(context.Background(), <-q.lines)
			}
			return
		}
	}
}

// library returns the logger for memberlist.
func (q *logQueue) library() *log.Logger { return log.New(q, "", 0) }

// Write implements io.Writer. It receives one memberlist line, "[LEVEL] memberlist: text". Every
// line is logged at debug level, because the pool itself logs what an operator needs to know.
func (q *logQueue) Write(p []byte) (int, error) {
	text := string(bytes.TrimSpace(p))
	if _, after, ok := strings.Cut(text, "memberlist: "); ok {
		text = after
	}
	if q.onLibraryLine != nil {
		q.onLibraryLine(text)
	}
	q.add(slog.LevelDebug, "gossip library", slog.String("text", text[:min(len(text), maxLine)]))
	return len(p), nil
}

// socketDetails matches the operation and addresses that package net puts before an error's cause.
var socketDetails = regexp.MustCompile(`\b(dial|read|write) tcp[46]?( \S+)?: ((connect|connectex|read|write): )?`)

// errorLine converts a multi-line memberlist error to one line of limited length, without socket
// details.
func errorLine(err error) string {
	var parts []string
	for part := range strings.SplitSeq(err.Error(), "\n") {
		part = strings.TrimPrefix(strings.TrimSpace(part), "* ")
		if part != "" && !strings.HasSuffix(part, "occurred:") {
			parts = append(parts, part)
		}
	}
	const most = 400
	text := socketDetails.ReplaceAllString(strings.Join(parts, "; "), "")
	if len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + " …"
	}
	return text
}
