package site

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Remainder counts the files that a short-lived site has not delivered when it ends.
type Remainder struct {
	Files   int
	AtLeast bool // the site may hold more files
}

// SayFarewell reports to a member that the site has ended. Without a remainder, the site leaves the list of sites. Otherwise it
// stays there with a last report, which members of every version show as stuck. The site must have stopped polling.
func (p *Poller) SayFarewell(ctx context.Context, c *httpapi.Client, left Remainder) error {
	err := p.sendFarewell(ctx, c, left)
	if errors.Is(err, httpapi.ErrForbidden) {
		c.Close() // the connection may predate the certificate
		err = p.sendFarewell(ctx, c, left)
	}
	return err
}

func (p *Poller) sendFarewell(ctx context.Context, c *httpapi.Client, left Remainder) error {
	if left == (Remainder{}) {
		return c.LeaveSites(ctx, p.nodeID)
	}
	report, _ := p.reports.source.Sampled()
	report.SiteState = left.state(report.OldestS)
	report.Spools = nil
	report.Sends = nil
	report.Jobs = httpapi.SiteStages{}
	_, err := c.Watch(ctx, httpapi.Watch{
		Site:   p.nodeID,
		Tag:    httpapi.SiteTagPrefix + "0", // any tag permits a report
		Base:   new(httpapi.Clusters),
		Serial: rand.Text()[:8],
		Report: &report,
		Every:  p.beats.Announced(),
	})
	return err
}

// state returns the site's last state. oldestS is the age of its oldest file in seconds.
func (r Remainder) state(oldestS int64) httpapi.SiteState {
	count := fmt.Sprintf("%d undelivered files", r.Files)
	if r.Files == 1 {
		count = "1 undelivered file"
	}
	if r.AtLeast {
		count += ", and perhaps more"
	}
	s := stateOf(spool.Stuck(spool.CodeEnded, "ended with "+count, message.Of("start the site again if its outbox still exists")))
	s.Files = r.Files
	s.OldestS = oldestS
	return s
}
