package connector

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strconv"
	"strings"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendLine appends a line with a checksum. The text contains no newline.
func AppendLine(b []byte, text string) []byte {
	return fmt.Appendf(b, "%08x %s\n", crc32.Checksum([]byte(text), castagnoli), text)
}

// ReadLines calls visit with the text of each intact line. It counts the damaged lines that precede an intact
// one, and reports whether the file ends with damage, as it may after a crash.
func ReadLines(r io.Reader, visit func(text string) error) (damaged int, isTorn bool, err error) {
	in := bufio.NewReaderSize(r, 64<<10)
	pending := 0
	for {
		line, err := in.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return damaged, pending > 0 || line != "", nil
		}
		if err != nil {
			return damaged, false, err
		}
		sum, text, _ := strings.Cut(line[:len(line)-1], " ")
		if want, err := strconv.ParseUint(sum, 16, 32); err != nil || text == "" || uint32(want) != crc32.Checksum([]byte(text), castagnoli) {
			pending++
			continue
		}
		damaged += pending
		pending = 0
		if err := visit(text); err != nil {
			return damaged, false, err
		}
	}
}
