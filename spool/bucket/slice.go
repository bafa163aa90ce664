package bucket

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// slice holds the entries of one slot. While entries are added, Maker.mu guards it. After it has
// ended, the goroutine that writes it owns it.
type slice struct {
	slot    slot
	seq     uint64        // orders slices, and distinguishes those with the same slot
	bytes   int64         // its part of Maker.pending
	journal disk.File     // open while the slice receives entries; nil without a journal
	due     time.Time     // next write: at the end of the slot, or after the backoff
	backoff retry.Backoff // of its failed writes

	// The remaining work, in the order in which write performs it.
	entries   [][]byte // not in any file yet, except the journal
	journaled bool     // the journal exists, and must be removed before publishing
	damaged   bool     // the journal must be renamed to .damaged instead of removed
	whole     bool     // the content is in the stage, complete and durable
	unsynced  bool     // published, but the name may not be durable
}

// A slice's files in the stage are named <day>.<slot>.<seq> plus one of these suffixes.
const (
	suffixJournal = ".journal" // the entries
	suffixWhole   = ".whole"   // the content, complete and durable
	suffixDamaged = ".damaged" // a journal that contains invalid records
	suffixPart    = ".part"    // content that version 0.2.0 was writing
)

func (s *slice) file(suffix string) string { return fmt.Sprintf("%s.%d%s", s.slot, s.seq, suffix) }

// write performs the remaining steps for a slice that has ended. After an error, the next call
// continues where this one stopped.
func (m *Maker) write(s *slice) (err error) {
	name := nameOf(m.cfg.Prefix, m.cfg.Suffix, s.slot, 1)
	defer func() {
		if err != nil {
			err = fmt.Errorf("write %s: %w", name, err)
		}
	}()
	var content []byte
	if len(s.entries) > 0 {
		if content, err = m.cfg.Encode(s.entries); err != nil {
			return fmt.Errorf("encode: %w", err)
		}
		if m.cfg.Write != nil {
			if err := m.cfg.Write(name, content); err != nil {
				return err
			}
			s.entries = nil
		}
	}
	if m.lock == nil {
		return nil
	}
	return m.commit(s, content)
}

// commit performs the steps on disk in the order given in the package comment. It reopens the
// directories for each slice, so it never writes into a directory that was moved away.
func (m *Maker) commit(s *slice, content []byte) error {
	dir, stage, err := m.openDirs(false)
	if err != nil {
		return err
	}
	defer func() {
		_ = dir.Close()
		_ = stage.Close()
	}()
	if len(s.entries) > 0 {
		if err := disk.ReplaceFile(stage, s.file(suffixWhole), content, 0o666); err != nil { // the umask restricts the mode
			// The .whole file may exist despite the error. Remove it: otherwise Close could report
			// the entries as lost although the next Open publishes them.
			return errors.Join(err, disk.RemoveIfExists(stage, s.file(suffixWhole)))
		}
		s.whole = true
		s.entries = nil
	}
	// Remove the journal before the file becomes visible, because recovery treats a journal without
	// a .whole file as unwritten and would publish its entries a second time.
	if s.journaled && s.damaged {
		err = stage.Rename(s.file(suffixJournal), stage, s.file(suffixDamaged))
	} else if s.journaled {
		err = disk.RemoveIfExists(stage, s.file(suffixJournal))
	}
	if err != nil {
		return err
	}
	s.journaled = false
	for nth := 1; s.whole; nth++ { // use the first free name
		staged := s.file(suffixWhole)
		name := nameOf(m.cfg.Prefix, m.cfg.Suffix, s.slot, nth)
		err := disk.WithLinkFallback(stage).RenameNew(staged, dir, name)
		if errors.Is(err, fs.ErrExist) && disk.IsSameInode(stage, staged, dir, name) { // the fallback was interrupted
			err = stage.Remove(staged)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		s.whole = err != nil
		s.unsynced = err == nil
	}
	if s.unsynced {
		// After a failed sync of a file, the kernel may drop the unwritten data. It does not drop
		// directory entries, so the sync of a directory can be retried.
		if err := dir.Sync(); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsynced, err)
		}
		s.unsynced = false
	}
	return nil
}

// A journal consists of journalMagic and one record per entry. A record is the entry's length (4
// bytes, big-endian), a CRC-32C over the length and the entry, and the entry. Zeros, which a disk
// may leave at the end of a file, are not a valid record. The journal is not synced.
const journalMagic = "bucket journal 1\n"

const recordHeader = 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// beginJournal creates an empty journal for a new slice. After an error no journal remains.
func (m *Maker) beginJournal(s *slice) error {
	dir, stage, err := m.openDirs(false)
	if err != nil {
		return err
	}
	defer func() {
		_ = dir.Close()
		_ = stage.Close()
	}()
	f, err := stage.Create(s.file(suffixJournal), 0o600)
	if err != nil {
		return err
	}
	if _, err := f.Write([]byte(journalMagic)); err != nil {
		return errors.Join(err, f.Close(), stage.Remove(s.file(suffixJournal)))
	}
	s.journal = f
	s.journaled = true
	return nil
}

func encodeRecord(entry []byte) []byte {
	r := binary.BigEndian.AppendUint32(make([]byte, 0, recordHeader+len(entry)), uint32(len(entry)))
	r = binary.BigEndian.AppendUint32(r, crc32.Update(crc32.Checksum(r, castagnoli), castagnoli, entry))
	return append(r, entry...)
}

// readJournal returns the entries of a journal up to the first invalid record. They point into
// data. A record that extends beyond the end of the file is the normal result of a kill during Put.
// damaged reports any other invalid content.
func readJournal(data []byte) (entries [][]byte, damaged bool) {
	rest, ok := bytes.CutPrefix(data, []byte(journalMagic))
	if !ok {
		return nil, !bytes.HasPrefix([]byte(journalMagic), data)
	}
	for len(rest) >= recordHeader {
		length := int64(binary.BigEndian.Uint32(rest))
		sum := binary.BigEndian.Uint32(rest[4:])
		if length > int64(len(rest)-recordHeader) {
			return entries, false
		}
		entry := rest[recordHeader : recordHeader+length : recordHeader+length]
		if crc32.Update(crc32.Checksum(rest[:4], castagnoli), castagnoli, entry) != sum {
			return entries, true
		}
		entries = append(entries, entry)
		rest = rest[recordHeader+length:]
	}
	return entries, false
}
