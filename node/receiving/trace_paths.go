package receiving

import (
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/history/trace"
)

// SourceOf resolves an absolute path in the innermost inbox that contains it. It reads no disk.
func (in *Inboxes) SourceOf(path string) (source trace.Source, ok bool) {
	for _, r := range in.all() {
		name, err := filepath.Rel(r.cfg.Spool, filepath.FromSlash(path)) // fails for a relative path
		if err != nil || name == "." || !filepath.IsLocal(name) {
			continue
		}
		if !ok || len(name) < len(source.Name) {
			source = trace.Source{Inbox: string(r.cfg.ID), Cluster: string(r.cfg.Cluster), Name: filepath.ToSlash(name)}
			ok = true
		}
	}
	return source, ok
}
