package transfer

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// summary is the first line of the response to a compact batch. It is the receipt for all files
// that were published now and under their own names. Each other file has a line of its own.
type summary struct {
	Files      int          `json:"files"`            // how many files have a result, counted from the first
	Listed     []int        `json:"listed,omitempty"` // the indexes of the files with their own lines, ascending
	SHA256     spool.Digest `json:"sha256"`           // the sum of a fileList of the receipts that are not listed
	Collector  string       `json:"collector"`
	Durability string       `json:"durability"`
}

// encodeCompactResults returns the response to a compact batch.
func encodeCompactResults(collector string, results []spool.Result) []byte {
	s := summary{Files: len(results), Collector: collector, Durability: DurabilityGroup}
	list := newFileList()
	var listed []spool.Result
	for i, result := range results {
		r := &results[i].Receipt
		isPublishedNow := result.Err == nil && !r.Duplicate && !r.Superseded
		if isPublishedNow && r.PublishedAs == r.Name {
			list.add(r.ID, r.Size, &r.SHA256)
			continue
		}
		s.Listed = append(s.Listed, i)
		listed = append(listed, result)
	}
	s.SHA256 = list.sum()
	line, _ := json.Marshal(s) // strings and numbers always marshal
	return append(append(line, '\n'), encodeResults(listed)...)
}

// decodeCompactResults is like decodeResults for the response to a compact batch. It derives the
// unlisted receipts from the offers, but only if the collector's digest covers exactly their ids,
// sizes and digests. After an error it returns no results.
func decodeCompactResults(r io.Reader, offers []link.Offer) ([]spool.Result, error) {
	lines := bufio.NewReaderSize(r, maxResponseBytes)
	line, err := lines.ReadSlice('\n')
	if err != nil {
		return nil, fmt.Errorf("summary of the batch response: %w", err)
	}
	var s summary
	if err := json.Unmarshal(line, &s); err != nil {
		return nil, fmt.Errorf("summary of the batch response: %w", err)
	}
	if len(s.Listed) > len(offers) {
		return nil, fmt.Errorf("the batch response lists %d results for %d files", len(s.Listed), len(offers))
	}
	listed, err := decodeResults(lines, len(s.Listed))
	if err != nil {
		return nil, err
	}
	if s.Files < 0 || s.Files > len(offers) || len(listed) != len(s.Listed) {
		return nil, errors.New("the batch response has the wrong number of results")
	}
	results := make([]spool.Result, s.Files)
	list := newFileList()
	for i, o := range offers[:s.Files] {
		if len(listed) > 0 && s.Listed[0] == i {
			results[i] = listed[0]
			listed = listed[1:]
			s.Listed = s.Listed[1:]
			continue
		}
		list.add(o.Key, o.Size, o.Digest)
		results[i].Receipt = spool.Receipt{
			ID:          o.Key,
			Name:        o.Name,
			PublishedAs: o.Name,
			Size:        o.Size,
			SHA256:      *o.Digest,
			Collector:   s.Collector,
			Durability:  s.Durability,
		}
	}
	if len(listed) > 0 || list.sum() != s.SHA256 {
		return nil, errors.New("the receipt of the batch does not match the files that were sent")
	}
	return results, nil
}
