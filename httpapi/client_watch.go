package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// MaxWait bounds how long a request waits for a change of the table.
	MaxWait = 5 * time.Minute
	// MaxWatchHeartbeats limits the number of collectors whose heartbeats one [Watch] carries.
	MaxWatchHeartbeats = 100

	// HeaderIndex carries the table's index in a response.
	HeaderIndex = "Relay-Index"
	// HeaderTag carries a digest of the table in a response. Its presence also shows a client that the
	// node serves POST /v1/watch.
	HeaderTag = "Relay-Tag"
	// HeaderReport, in a response to a site's poll, asks the site to repeat the poll with its report.
	HeaderReport = "Relay-Report"
	// SiteTagPrefix starts the tag of a site's view. It shows the site that the member accepts reports.
	SiteTagPrefix = "2."
)

// Watch is a long poll for the table that needs few bytes. It can carry the heartbeats of a client
// node's collectors, and the node's report.
type Watch struct {
	Index uint64        // index of the caller's table
	Wait  time.Duration // see [Client.Clusters]
	// Tag is Watched.Tag of the last response: a digest of the table that the caller has. If it is
	// empty, Watch sends the same request as [Client.Clusters]. Every release supports that
	// request, but it carries no heartbeats.
	Tag string
	// Alive lists at most MaxWatchHeartbeats ids of registered collectors. The node records their
	// heartbeats before it waits, and responds at once if it rejects one.
	Alive []string
	Every time.Duration // the heartbeat interval to announce for Alive and Serial

	// Site is the node id of a client node. If it is set, a current member responds only to changes that
	// concern that node, and sends only the difference from Base.
	Site string
	// Network is the id of the site's network. A current member of another network then returns ErrWrongNetwork,
	// and reports that in its status. Only a poll with Site and without Tag carries it.
	Network string
	Base    *Clusters // the table that Tag identifies; required with Site and Tag
	// Serial identifies the site's current report, and Report is that report if the member may lack it.
	// Both may be set only if AcceptsReports is true.
	Serial string
	Report *SiteReport
	// Clock is the time at a site whose clock seems wrong, and otherwise zero.
	Clock time.Time
}

// AcceptsReports reports whether the node that returned Tag accepts the reports of sites.
func (w Watch) AcceptsReports() bool { return w.Site != "" && strings.HasPrefix(w.Tag, SiteTagPrefix) }

// Watched is the result of a [Watch].
type Watched struct {
	Table       *Clusters // nil if the table still has the requested tag and index
	Tag         string    // identifies the table's contents; empty if the node does not support tags
	WantsReport bool      // the node lacks the report with the poll's Serial
}

// Watch waits for a change of the table. After a *[Problem], the caller should continue without a
// tag, because the node may accept only that form of the poll.
func (c *Client) Watch(ctx context.Context, w Watch) (Watched, error) {
	var change TableChange
	resp, err := c.sendWatch(ctx, w, &change, true)
	if w.Tag != "" && errors.Is(err, ErrNoToken) { // the node may not know the short form of the token
		resp, err = c.sendWatch(ctx, w, &change, false)
	}
	if err != nil {
		c.access.Run.recordError(err)
		return Watched{}, err
	}
	out := Watched{Table: &change.changedTable, Tag: resp.Header.Get(HeaderTag), WantsReport: resp.Header.Get(HeaderReport) != ""}
	switch {
	case resp.StatusCode == http.StatusNoContent:
		out.Table = nil
		out.Tag = w.Tag
		if index, err := strconv.ParseUint(resp.Header.Get(HeaderIndex), 10, 64); err == nil && w.Base != nil {
			out.Table = new(*w.Base)
			out.Table.Index = index
		}
	case change.Base == "":
	case change.Base != w.Tag || w.Base == nil:
		return Watched{}, fmt.Errorf("%w: %s sent a change to a table that this node does not have", ErrBadTable, c.base)
	default:
		out.Table = new(change.applyTo(*w.Base))
	}
	return out, nil
}

// sendWatch sends the request of a poll. If brief is set, a poll with a tag has the short form of the token.
func (c *Client) sendWatch(ctx context.Context, w Watch, out *TableChange, brief bool) (*http.Response, error) {
	req := clientRequest{method: http.MethodGet, path: w.path(), out: out, wait: w.Wait + w.Wait/16, clock: w.Clock}
	if w.Tag != "" {
		req.method = http.MethodPost
		req.mayBeEmpty = true
		req.brief = brief
		req.impliesGzip = w.Serial != ""
	}
	if w.Report != nil {
		body, err := json.Marshal(w.Report)
		if err != nil {
			return nil, fmt.Errorf("encode report: %w", err)
		}
		req.body = bytes.NewReader(body)
		req.contentType = "application/json"
	}
	return c.exchange(ctx, req)
}

func (w Watch) path() string {
	if w.Tag == "" {
		path := clustersPath(w.Index, w.Wait)
		if w.Site == "" {
			return path
		}
		query := "site=" + url.QueryEscape(w.Site)
		if w.Network != "" {
			query += "&network=" + url.QueryEscape(w.Network)
		}
		if strings.Contains(path, "?") {
			return path + "&" + query
		}
		if w.Index > 0 { // reveals a newer generation to a member of an older one
			query += "&index=" + strconv.FormatUint(w.Index, 10)
		}
		return path + "?" + query
	}
	path := fmt.Sprintf("/v1/watch?index=%d&tag=%s&wait=%s", w.Index, url.QueryEscape(w.Tag), message.Duration(w.Wait))
	if w.AcceptsReports() {
		path += "&site=" + url.QueryEscape(w.Site)
	}
	if w.Serial != "" {
		path += "&report=" + url.QueryEscape(w.Serial)
	}
	if w.Serial != "" || len(w.Alive) > 0 {
		path += "&every=" + message.Duration(w.Every)
	}
	if len(w.Alive) == 0 {
		return path
	}
	ids := make([]string, len(w.Alive))
	for i, id := range w.Alive {
		ids[i] = url.QueryEscape(id)
	}
	return path + "&alive=" + strings.Join(ids, ",")
}
