package inbox

import (
	"crypto/sha256"
	"io"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A superseded item gets a row and a receipt, as if it had arrived just before the version that stays. Ordered queues,
// retained files and older senders therefore need no further outcome. Its S6 has two steps: commit the row with its
// supersession, and remove the stage file. A repeated receipt therefore equals the first one, even after a crash.

// supersession says that the inbox has kept another version instead of an item. It is zero for a published item.
type supersession struct {
	isSuperseded bool
	winner       string // as in spool.Receipt
}

// supersessionByte precedes the supersession in a row. Versions up to 0.8.0 ignore it and the bytes after it.
const supersessionByte = 4

func (s supersession) appendTo(b []byte) []byte {
	if !s.isSuperseded {
		return b
	}
	return appendTexts(append(b, supersessionByte), s.winner)
}

// decodeSupersession decodes the end of a row.
func decodeSupersession(b []byte) (s supersession) {
	if firstByte(b) == supersessionByte {
		_, s.isSuperseded = cutTexts(b[1:], &s.winner)
	}
	return s
}

// supersede performs S6 for superseded items. After an error, their state is unknown.
func (n *renamer) supersede(items []*staging) error {
	if len(items) == 0 {
		return nil
	}
	var w ledgerWrite
	for _, s := range items {
		w.prepare = append(w.prepare, s.row)
	}
	if err := n.in.publisher.write(w); err != nil {
		return err
	}
	for _, s := range items {
		if err := n.in.dirs.stage.Remove(s.row.key.stageName()); err != nil {
			return err
		}
	}
	return n.in.dirs.stage.Sync() // recovery would examine a stage file that returns
}

// comparison remembers whether a file in the inbox has the content of an item.
type comparison struct {
	of          *disk.Stat // nil until a file has been read
	isIdentical bool
}

// hasContentOf reports whether the file at the path of a row has the row's content. An unreadable file differs.
func (c *comparison) hasContentOf(root *disk.Tree, r row) bool {
	f, err := root.Open(r.publishedAs)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // nothing was written
	st := f.Opened()
	if st.Size != r.size {
		return false
	}
	if c.of == nil || !c.of.Same(st) {
		h := sha256.New()
		_, err := io.Copy(h, io.NewSectionReader(f, 0, st.Size))
		c.of = &st
		c.isIdentical = err == nil && spool.Digest(h.Sum(nil)) == r.digest
	}
	return c.isIdentical
}

// compareAhead reads the version that would supersede a large item, so that the publisher need not read it while other
// items wait.
func (s *staging) compareAhead() {
	if s.in.cfg.OnConflict != ConflictReplace || s.row.size < largeFile {
		return
	}
	tag, _ := s.in.tags.tagAt(s.in.dirs.root, s.row.publishedAs, s.row.publishedAs) // checkVersion reports an error
	existing, hasExisting := versionOf(tag)
	staged, hasStaged := versionOf(s.in.tags.tagOf(s.row.key, s.arrival))
	if hasExisting && hasStaged && existing.id.Spool != staged.id.Spool && existing.supersedes(staged) {
		s.comparison.hasContentOf(s.in.dirs.root, s.row)
	}
}
