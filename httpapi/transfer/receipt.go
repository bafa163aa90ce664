package transfer

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// checkReceipt verifies that a receipt matches an offer. An error is a *link.Error.
func checkReceipt(r spool.Receipt, o link.Offer) error {
	if err := matchReceipt(r, o); err != nil {
		return badReceipt(statusOf(r), err)
	}
	if r.Settled {
		return &link.Error{
			Outcome: link.Settled,
			Status:  statusOf(r),
			Code:    link.CodeSettled,
			Detail:  "another copy of the outbox has closed this file id, so the collector cannot tell whether it has received the file",
		}
	}
	return nil
}

// DurabilityGroup means that the file's content, name and delivery record were on stable storage
// before the receipt was sent. They were synced in one group with concurrent deliveries.
const DurabilityGroup = "group"

// statusOf returns the HTTP status for a receipt.
func statusOf(r spool.Receipt) int {
	if r.Duplicate {
		return http.StatusOK
	}
	return http.StatusCreated
}

// parseReceipt parses a receipt from a response body.
func parseReceipt(status int, body []byte) (spool.Receipt, error) {
	var r spool.Receipt
	if err := json.Unmarshal(body, &r); err != nil {
		return spool.Receipt{}, err
	}
	return validateReceipt(r, status)
}

// validateReceipt validates a decoded receipt and sets Duplicate from the status.
func validateReceipt(r spool.Receipt, status int) (spool.Receipt, error) {
	if status != http.StatusOK && status != http.StatusCreated {
		return spool.Receipt{}, fmt.Errorf("unexpected status %d", status)
	}
	if r.ID == "" {
		return spool.Receipt{}, errors.New("the receipt has no id")
	}
	if r.Winner != "" && spool.CheckName(r.Winner) != nil { // the sender stores and prints it
		r.Winner = spool.UnknownSender
	}
	r.Duplicate = status == http.StatusOK
	return r, nil
}

// matchReceipt returns an error if a receipt does not match the file that was sent. For a settled
// receipt, it compares only the id.
func matchReceipt(r spool.Receipt, o link.Offer) error {
	switch {
	case r.ID != o.Key:
		return fmt.Errorf("the receipt is for another file, %.200q", r.ID)
	case r.Settled:
		return nil
	case r.Size != o.Size:
		return fmt.Errorf("the receipt is for %d bytes, but %d were sent", r.Size, o.Size)
	case r.SHA256 != *o.Digest:
		return fmt.Errorf("the receipt has the digest %s, but %s was sent", r.SHA256, o.Digest)
	}
	return nil
}

// resultLine is the format of a receipt in the response to a batch.
type resultLine struct {
	Status int `json:"status"`
	spool.Receipt
}

// encodeResults returns the response to a batch. It has one JSON object per line, in the order of
// the parts: either a receipt with its status, or a problem document.
func encodeResults(results []spool.Result) []byte {
	const usualLine = 320 // bytes
	out := bytes.NewBuffer(make([]byte, 0, usualLine*len(results)))
	enc := json.NewEncoder(out) // ends each object with a newline; strings and numbers always encode
	for _, r := range results {
		if r.Err != nil {
			_ = enc.Encode(httpapi.ProblemOf(r.Err))
			continue
		}
		_ = enc.Encode(resultLine{statusOf(r.Receipt), r.Receipt})
	}
	return out.Bytes()
}

// decodeResults parses the response to a batch of n parts. An aborted batch has fewer lines than
// parts, and the parts without a line were not published.
//
// An error means that the response is truncated or does not come from a collector. The results
// before the error are returned too and are valid.
func decodeResults(r io.Reader, n int) ([]spool.Result, error) {
	results := make([]spool.Result, 0, n)
	lines := bufio.NewReaderSize(r, maxResponseBytes)
	for {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return results, nil
		}
		var result spool.Result
		switch {
		case err != nil: // a last line without a newline is truncated
		case len(results) == n:
			err = errors.New("more lines than parts")
		default:
			result, err = decodeResult(line)
		}
		if err != nil {
			return results, fmt.Errorf("line %d of the batch response: %w", len(results)+1, err)
		}
		results = append(results, result)
	}
}

// decodeResult decodes one line. A receipt, which is the common case, is parsed only once.
func decodeResult(line []byte) (spool.Result, error) {
	var l resultLine
	err := json.Unmarshal(line, &l)
	if l.Status >= 400 && l.Status <= 599 {
		var p httpapi.Problem
		if err := httpapi.CheckResponse(line, &p, maxProblemMemory); err != nil {
			return spool.Result{}, err
		}
		err = json.Unmarshal(line, &p)
		return spool.Result{Err: &p}, err
	}
	if err != nil {
		return spool.Result{}, err
	}
	r, err := validateReceipt(l.Receipt, l.Status)
	return spool.Result{Receipt: r}, err
}
