package bucket

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
)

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
