package site

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// spareInterval is how often the site tests one working address again. A test costs a TLS handshake.
	spareInterval = 24 * time.Hour
	rosterVersion = 1
)

// rosterFile is the content of servers.json.
type rosterFile struct {
	Version   int                       `json:"version"`
	NetworkID string                    `json:"network_id"`
	Members   []httpapi.MemberAddresses `json:"members"`
	Addresses []*address                `json:"addresses"`
}

// RosterLoop holds what [Roster.Loop] needs. All fields are required.
type RosterLoop struct {
	Path      string // of servers.json
	NetworkID func() string
	// Test makes an authenticated request on a new connection, and returns the member's name or "".
	Test func(ctx context.Context, server string) (member string, err error)
}

// Load adds the addresses in the file at path. It ignores a missing file, and the file of another network.
func (r *Roster) Load(path, networkID string) error {
	var saved rosterFile
	err := datadir.ReadJSON(path, rosterVersion, &saved)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if saved.NetworkID != networkID {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range saved.Addresses {
		if one == nil {
			continue
		}
		_, isValid := httpapi.ServerURL(one.URL)
		isStillKnown := one.Learned || r.findLocked(one.URL) != nil
		if isValid && isStillKnown {
			a := r.addLocked(one.URL)
			a.Member = one.Member
			a.Learned = one.Learned
			a.Verified = one.Verified
		}
	}
	r.members = saved.Members
	r.saved = saved.Members
	r.applyMembersLocked()
	return nil
}

// Loop saves the addresses and tests them, until ctx ends.
func (r *Roster) Loop(ctx context.Context, cfg RosterLoop) {
	file := rosterWriter{file: datadir.NewFile(cfg.Path)}
	file.written, _ = os.ReadFile(cfg.Path) // an unreadable file is written again
	spare := time.NewTicker(spareInterval)
	defer spare.Stop()
	for {
		saveAgain := r.save(&file, cfg.NetworkID())
		if ctx.Err() != nil {
			return
		}
		server, due := r.nextTest()
		select {
		case <-ctx.Done():
		case <-r.wake:
		case <-saveAgain:
		case <-due:
			r.test(ctx, cfg, server)
		case <-spare.C:
			if server := r.oldestTested(); server != "" {
				r.test(ctx, cfg, server)
			}
		}
	}
}

// rosterWriter is the state of the writes of servers.json.
type rosterWriter struct {
	file    *datadir.File
	written []byte
	failing bool
	backoff retry.Backoff
}

// save writes the file if its content has changed. After a failure, it returns when to try again.
func (r *Roster) save(w *rosterWriter, networkID string) <-chan time.Time {
	r.mu.Lock()
	members := r.members
	raw, err := json.Marshal(rosterFile{Version: rosterVersion, NetworkID: networkID, Members: members, Addresses: r.addresses})
	r.mu.Unlock()
	if err != nil {
		return w.retryLater(r.cfg.Logger, err)
	}
	if len(members) > 0 && !bytes.Equal(raw, w.written) {
		if err := w.file.Write(raw); err != nil {
			return w.retryLater(r.cfg.Logger, err)
		}
	}
	*w = rosterWriter{file: w.file, written: raw}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.saved = members
	return nil
}

// retryLater records a failed save, and returns a channel that signals the next attempt. It logs only the first failure.
func (w *rosterWriter) retryLater(log *slog.Logger, err error) <-chan time.Time {
	if !w.failing {
		log.Warn("cannot save the addresses of the members, so a restart would lose them; check the disk of data_dir", "err", err)
	}
	w.failing = true
	w.written = nil
	return time.After(w.backoff.Next(retry.Work))
}

// testableLocked returns the addresses that tests apply to. While no address works, the polls visit all proven ones.
// A site with one address has nothing to choose from.
func (r *Roster) testableLocked() []*address {
	ranked := r.rankedLocked()
	if len(r.members) == 0 || len(ranked) == 1 {
		return nil
	}
	if r.isCutOffLocked() {
		return slices.DeleteFunc(ranked, func(a *address) bool { return !a.isUnproven() })
	}
	return ranked
}

// isCutOffLocked reports whether no address works.
func (r *Roster) isCutOffLocked() bool {
	return !slices.ContainsFunc(r.addresses, func(a *address) bool { return a.result == working })
}

// nextTest returns the next address to test, and a channel that receives when the test is due. The channel is nil if no
// test is needed.
func (r *Roster) nextTest() (string, <-chan time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	open := slices.DeleteFunc(r.testableLocked(), (*address).needsNoTest)
	if len(open) == 0 {
		return "", nil
	}
	isCutOff := r.isCutOffLocked()
	due := func(a *address) time.Time {
		if isCutOff {
			return a.tests.dueWhileCutOff(len(open))
		}
		return a.tests.due
	}
	next := slices.MinFunc(open, func(a, b *address) int { return due(a).Compare(due(b)) })
	return next.URL, time.After(time.Until(due(next)))
}

// oldestTested returns the working address whose test is the oldest, or "". It skips the best address, which the polls use.
func (r *Roster) oldestTested() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.DeleteFunc(r.testableLocked(), func(a *address) bool { return a.result != working })
	if len(all) < 2 {
		return ""
	}
	return slices.MinFunc(all[1:], func(a, b *address) int { return a.tests.last.Compare(b.tests.last) }).URL
}

func (r *Roster) test(ctx context.Context, cfg RosterLoop, server string) {
	member, err := cfg.Test(httpapi.WithResponseTime(ctx, ResponseTime), server)
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.findLocked(server)
	if a == nil || ctx.Err() != nil {
		return
	}
	changed := r.setResultLocked(a, err)
	a.tests.last = time.Now()
	a.tests.pollDelay = 0
	if err != nil && !errors.Is(err, httpapi.ErrNoToken) {
		a.tests.pollDelay = dial.RetryPolicy(err).Limit()
	}
	if err == nil {
		a.Member = member
		a.Verified = true
	} else if !changed {
		delay := a.tests.backoff.Next(retry.Unsupported)
		if !dial.Connected(err) { // such an attempt is cheap; all addresses share one rate
			delay = min(delay, retry.Rejected.Limit()*time.Duration(len(r.addresses)-1))
		}
		a.tests.due = time.Now().Add(delay)
	}
	r.updateLocked()
}
