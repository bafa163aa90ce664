package outbox

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// epochsName is the file in .relay that lists the epochs of earlier runs, so that watermarks can
// close those runs at the collectors. It has up to keptEpochs lines of each kind, oldest first:
//
//	1 <epoch, 16 hex digits> <CRC-32C of the two fields before it, 8 hex digits>
//	2 <epoch> <number of the run, hex> <CRC-32C>
//
// The file is replaced atomically. Invalid lines are ignored. A lost line only makes collectors
// keep their ledger entries longer, and order the versions of that run by time.
const (
	epochsName = "epochs"
	keptEpochs = 64
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// recordEpoch records the epoch of this run before its first id is allocated. A run without ids needs
// no record. A failure does not stop deliveries; collectors only keep their ledger entries longer
// than necessary.
func (s *idAllocator) recordEpoch() {
	s.epochMu.Lock()
	defer s.epochMu.Unlock()
	if !s.epochRecorded {
		runs := lastEpochs(s.runs())
		s.epochRecorded = disk.ReplaceFile(s.relay, epochsName, s.numbers.appendLines(formatEpochs(runs), runs), 0o640) == nil
	}
}

func lastEpochs(epochs []uint64) []uint64 { return epochs[max(0, len(epochs)-keptEpochs):] }

func formatEpochs(epochs []uint64) []byte {
	var b []byte
	for _, epoch := range epochs {
		line := fmt.Sprintf("1 %016x", epoch)
		b = fmt.Appendf(b, "%s %08x\n", line, crc32.Checksum([]byte(line), castagnoli))
	}
	return b
}

func readEpochs(relay disk.Dir) ([]uint64, runNumbers, error) {
	text, err := disk.ReadSmall(relay, epochsName, 64<<10)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, runNumbers{}, err
	}
	return parseEpochs(string(text)), parseRunNumbers(string(text)), nil
}

func parseEpochs(text string) []uint64 {
	var out []uint64
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		if len(line) != len("1 0123456789abcdef 01234567") {
			continue
		}
		epoch, err := strconv.ParseUint(line[2:18], 16, 64)
		if err == nil && string(formatEpochs([]uint64{epoch})) == line+"\n" {
			out = append(out, epoch)
		}
	}
	return lastEpochs(out)
}

// runNumbers maps epochs to the values of [spool.Position.Run]. A run of version 0.6.0 or earlier has no number.
type runNumbers map[uint64]uint64

// add numbers a new run. The clock keeps the numbers rising if the file of epochs is lost or restored from a backup.
func (n runNumbers) add(epoch uint64, now time.Time) {
	next := uint64(max(1, now.Unix()))
	for _, number := range n {
		next = max(next, number+1)
	}
	n[epoch] = next
}

// appendLines appends the lines for the given runs.
func (n runNumbers) appendLines(b []byte, epochs []uint64) []byte {
	for _, epoch := range epochs {
		if n[epoch] != 0 {
			b = append(b, formatRunNumber(epoch, n[epoch])...)
		}
	}
	return b
}

func formatRunNumber(epoch, number uint64) string {
	line := fmt.Sprintf("2 %016x %x", epoch, number)
	return fmt.Sprintf("%s %08x\n", line, crc32.Checksum([]byte(line), castagnoli))
}

func parseRunNumbers(text string) runNumbers {
	numbers := runNumbers{}
	for line := range strings.Lines(text) {
		var epoch, number uint64
		if _, err := fmt.Sscanf(line, "2 %x %x", &epoch, &number); err == nil && formatRunNumber(epoch, number) == line {
			numbers[epoch] = number
		}
	}
	return numbers
}
