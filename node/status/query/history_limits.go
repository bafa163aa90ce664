package query

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// The limits of what a member keeps from a site's pages. The limit of one response is not enough, because the site
// decides how many pages there are.
const (
	// maxDeliveryBytes limits the texts of one record, because a pairing holds up to maxHeld records.
	maxDeliveryBytes = 8 << 10
	// maxGapBytes limits the gaps of all pages together.
	maxGapBytes = 1 << 20
	// bytesPerEntry is added for each entry of a list, which takes memory even if its text is empty.
	bytesPerEntry = 64
)

// sitePages applies the limits to the pages of one site in one query. The zero value is ready to use.
type sitePages struct{ gapBytes int }

// admit counts a page. It returns an error that wraps ErrResponseTooLarge if the member must not keep the page.
func (s *sitePages) admit(page httpapi.HistoryPage) error {
	s.gapBytes += len(page.Node.Gap)
	for _, gap := range page.Node.Gaps {
		s.gapBytes += bytesPerEntry + len(gap.Cause)
	}
	if s.gapBytes > maxGapBytes {
		return fmt.Errorf("%w: its gaps exceed the limit of %d bytes; choose a shorter period", httpapi.ErrResponseTooLarge, maxGapBytes)
	}
	for _, d := range page.Deliveries {
		if deliveryBytes(d) > maxDeliveryBytes {
			return fmt.Errorf("%w: a record exceeds the limit of %d bytes", httpapi.ErrResponseTooLarge, maxDeliveryBytes)
		}
	}
	return nil
}

// deliveryBytes returns the size of a record's texts.
func deliveryBytes(d httpapi.Delivery) int {
	size := 0
	for _, text := range []string{
		d.Name, d.PublishedAs, d.SHA256, d.Sender, d.Token, d.Cluster, d.Collector, d.ID, d.RecordedBy,
		d.Receiver, d.ReceiverID, d.CollectorName, d.Outcome, d.OutcomeReason,
	} {
		size += len(text)
	}
	for _, hop := range d.ClaimedHops {
		size += bytesPerEntry + len(hop)
	}
	return size
}
