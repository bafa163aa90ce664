package notify

import (
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// storeFile is the name of the store in the data directory. See the package comment for its format.
const storeFile = "notified.json"

// store keeps the problems that each webhook knows across restarts. Its failures are only logged,
// because a node with a failing disk must still notify. Safe for concurrent use.
type store struct {
	index *datadir.Index[Event] // nil if the file is unusable
	log   *slog.Logger
}

func openStore(dataDir string, log *slog.Logger) *store {
	path := filepath.Join(dataDir, storeFile)
	index, err := datadir.OpenIndex[Event](path, "events")
	if err != nil {
		log.Warn("cannot read the record of sent notifications; current problems are reported again", "err", err)
		if datadir.Rename(path, path+".damaged") == nil {
			index, _ = datadir.OpenIndex[Event](path, "events") // on failure, nothing is stored
		}
	}
	return &store{index, log}
}

// load returns the problems that a webhook knows.
func (s *store) load(hook config.Webhook) (events []Event) {
	if s.index == nil {
		return nil
	}
	prefix := prefixOf(hook)
	for key, e := range s.index.All() {
		if strings.HasPrefix(key, prefix) {
			events = append(events, e)
		}
	}
	return events
}

// save replaces the problems that a webhook knows.
func (s *store) save(hook config.Webhook, events []Event) {
	prefix := prefixOf(hook)
	s.change(func(entries map[string]Event) {
		maps.DeleteFunc(entries, func(key string, _ Event) bool { return strings.HasPrefix(key, prefix) })
		for _, e := range events {
			entries[prefix+e.ID] = e
		}
	})
}

// keepOnly removes the problems of all other webhooks.
func (s *store) keepOnly(hooks []config.Webhook) {
	s.change(func(entries map[string]Event) {
		maps.DeleteFunc(entries, func(key string, _ Event) bool {
			return !slices.ContainsFunc(hooks, func(hook config.Webhook) bool { return strings.HasPrefix(key, prefixOf(hook)) })
		})
	})
}

func (s *store) change(do func(map[string]Event)) {
	if s.index == nil {
		return
	}
	if err := s.index.Change(do); err != nil {
		s.log.Warn("cannot record a sent notification; a restart may repeat it or omit its recovery", "err", err)
	}
}

func prefixOf(hook config.Webhook) string { return digest(string(hook.URL)) + " " }
