package node

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/node/network/naming"
)

// namingHandler adds the attribute collector_name to warnings and errors that have the id of a collector or a queue.
type namingHandler struct {
	slog.Handler
	names *atomic.Pointer[naming.Book] // holds nil until the network exists
}

// Handle implements slog.Handler.
func (h namingHandler) Handle(ctx context.Context, r slog.Record) error {
	if name := h.nameIn(r); name != "" {
		r = r.Clone()
		r.AddAttrs(slog.String("collector_name", name))
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h namingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return namingHandler{h.Handler.WithAttrs(attrs), h.names}
}

// WithGroup implements slog.Handler.
func (h namingHandler) WithGroup(name string) slog.Handler {
	return namingHandler{h.Handler.WithGroup(name), h.names}
}

func (h namingHandler) nameIn(r slog.Record) string {
	names := h.names.Load()
	if names == nil || r.Level < slog.LevelWarn {
		return ""
	}
	for a := range r.Attrs {
		if a.Key == "collector" || a.Key == "queue" {
			value := a.Value.String()
			return names.RecordedCollector(value[strings.IndexByte(value, '@')+1:])
		}
	}
	return ""
}
