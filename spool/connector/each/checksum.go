package each

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"runtime"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A command may edit its input and then fail, and a retry must not get the edited file. The runner therefore
// takes a checksum before each command, and compares it after a failure or a crash. The checksum is saved in the
// name of an empty file beside the work directory, which needs no data block and shares the sync of the claim.

const (
	// savedChecksumPrefix begins the name of a saved checksum: .sum.<work directory>.<file id>.<checksum>.
	savedChecksumPrefix = ".sum."
	// maxSummedBytes is the largest input whose checksum always covers all of it. It is part of a derived file id, and
	// sampleBytes is part of a saved checksum, so they must never change.
	maxSummedBytes = 256 << 10
	// sampleBytes is how much is read at each end of a larger input.
	sampleBytes = 64 << 10
	// coarsestFileTime is the resolution of modification times on FAT.
	coarsestFileTime = 2 * time.Second
)

func isSavedChecksum(e disk.Entry) bool { return strings.HasPrefix(e.Name, savedChecksumPrefix) }

// isAttemptRecord reports whether an entry of try/<n> only describes an attempt, and holds no input.
func isAttemptRecord(e disk.Entry) bool { return isSavedTag(e) || isSavedChecksum(e) }

// checksum is <size>-<CRC-32C of the content>, or for a sample <size>-<CRC-32C of both ends>-<modification time>.
type checksum string

// takeChecksum samples a large file only if the file system's clock has already passed its modification
// time. Any later write then changes that time, however coarse the clock is.
func takeChecksum(f disk.File) (checksum, error) {
	st := f.Opened()
	clock := st.CTime
	if clock.IsZero() { // known only on Linux
		clock = time.Now().Add(-coarsestFileTime)
	}
	return checksumOf(f, st.Size > maxSummedBytes && clock.After(st.MTime))
}

func checksumOf(f disk.File, isSample bool) (checksum, error) {
	st, err := f.Stat()
	if err != nil {
		return "", err
	}
	var content io.Reader = io.NewSectionReader(f, 0, st.Size)
	var suffix string
	if isSample {
		content = io.MultiReader(io.NewSectionReader(f, 0, sampleBytes), io.NewSectionReader(f, max(0, st.Size-sampleBytes), sampleBytes))
		suffix = fmt.Sprintf("-%x", uint64(st.MTime.UnixNano()))
	}
	buf := hashBuffers.Get().(*[128 << 10]byte)
	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	defer hashBuffers.Put(buf)
	_, err = io.CopyBuffer(h, content, buf[:])
	return checksum(fmt.Sprintf("%x-%08x%s", st.Size, h.Sum32(), suffix)), err
}

// matches reports whether a file still has the checksum. A file that cannot be read does not match.
func (c checksum) matches(f disk.File) bool {
	isSample := strings.Count(string(c), "-") == 2
	now, err := checksumOf(f, isSample)
	return err == nil && now == c
}

// saveChecksum records the input that saveTag has opened. The next Sync of in.dir makes that durable.
func (in *input) saveChecksum() error {
	if in.original == nil {
		return nil
	}
	if runtime.GOOS == "windows" { // an open file would keep the command from opening it exclusively
		defer in.closeOriginal()
	}
	sum, err := takeChecksum(in.original)
	if err != nil {
		return nil // the command cannot read the file either
	}
	in.checksum = sum
	in.savedChecksum = fmt.Sprintf("%s%s.%s.%s", savedChecksumPrefix, workName(in.path), spool.FileIDOf(in.tag), sum)
	f, err := in.dir.Create(in.savedChecksum, 0o640)
	if err != nil {
		return err
	}
	return f.Close()
}

// removeSavedChecksum must be called after the input has left its work directory, not before.
func (in *input) removeSavedChecksum() error {
	if in.savedChecksum == "" {
		return nil
	}
	return disk.RemoveIfExists(in.dir, in.savedChecksum)
}

// recoverChecksum returns its checksum and its file id to the input of an interrupted attempt. An upload, an
// attempt of version 0.5.0 and a command that had not started have saved none.
func (in *input) recoverChecksum() error {
	err := disk.Each(in.dir, func(e disk.Entry) error {
		rest, ok := strings.CutPrefix(e.Name, savedChecksumPrefix+workName(in.path)+".")
		if !ok {
			return nil
		}
		id, sum, _ := strings.Cut(rest, ".")
		in.checksum = checksum(sum)
		if !in.isUnreadable {
			in.tag = withFileID(in.tag, spool.FileID(id))
			in.restoreTag()
		}
		return fs.SkipAll
	})
	if errors.Is(err, fs.SkipAll) {
		return nil
	}
	return err
}

// hasChanged reports whether the input differs from the file that its command received. It returns false
// if the input is gone. An input that in.original refers to must have been restored.
func (in *input) hasChanged() bool {
	if in.checksum == "" || errors.Is(in.checkInput(), fs.ErrNotExist) {
		return false
	}
	if in.original != nil { // readable even if the command has removed all permissions
		return !in.checksum.matches(in.original)
	}
	f, err := in.dir.Open(in.name)
	if err != nil {
		return true
	}
	defer func() { _ = f.Close() }() // opened for reading
	return !in.checksum.matches(f)
}
