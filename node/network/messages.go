package network

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file turns errors into the texts and conditions that an operator reads.

// shorten removes socket details from the message of a failed request to another node, which names
// the node already. It also puts joined errors on one line.
func shorten(err error) error {
	return apierror.Reword(err, func(string) string { return strings.ReplaceAll(dial.Cause(err), "\n", "; ") })
}

// ownerSuffix matches the stored message for a collector id that another node owns.
var ownerSuffix = regexp.MustCompile(`^(taken: collector id \S+ belongs to node )(\S+)$`)

// nameOwner replaces the node id in an error about a taken collector id by the node's name.
func nameOwner(err error, name func(nodeID string) string) error {
	return apierror.Reword(err, func(text string) string {
		if parts := ownerSuffix.FindStringSubmatch(text); parts != nil {
			return parts[1] + name(parts[2])
		}
		return text
	})
}

// remedyUnsent is the remedy for the errors of Host.RegistrationErr.
const remedyUnsent = "if this persists, check the link to the servers, any proxy on it, and the disk of data_dir; the inbox then registers by itself"

// lastFailure records why the last attempt of a loop has failed. The zero value means no failure. Safe for concurrent
// use.
type lastFailure struct {
	remedies config.TokenRemedies
	cluster  fsm.ClusterName // of a registration; empty otherwise

	mu          sync.Mutex
	condition   spool.Condition // stuck if an operator must act on a client node's error
	cause       error           // may be nil
	conflicting time.Time       // since when every attempt has ended in a conflict; zero otherwise
}

// set records a reason and the error that caused it. An empty reason clears the failure.
func (f *lastFailure) set(reason string, err error) {
	reason = withoutOutcome(reason)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !errors.Is(err, httpapi.ErrConflict) {
		f.conflicting = time.Time{}
	} else if f.conflicting.IsZero() {
		f.conflicting = time.Now()
	}
	switch {
	case reason == "":
		f.condition = spool.Condition{}
	case isPoolDenied(err):
		f.condition = spool.Stuck(spool.CodeToken, reason, poolRemedy(f.remedies, f.cluster))
	case errors.Is(err, httpapi.ErrForbidden) && f.cluster != "":
		f.condition = spool.Stuck(spool.CodeToken, reason, f.remedies.Scope("--collect", f.cluster))
	case errors.Is(err, httpapi.ErrNoToken), errors.Is(err, httpapi.ErrForbidden), errors.Is(err, keyring.ErrOtherKey):
		f.condition = spool.Stuck(spool.CodeToken, reason, f.remedies.Rejected())
	case errors.Is(err, httpapi.ErrClone):
		f.condition = spool.Stuck(spool.CodeToken, reason, httpapi.CloneRemedy())
	case errors.Is(err, httpapi.ErrWrongNetwork):
		f.condition = spool.Stuck(spool.CodeNetwork, reason, remedyOtherNetwork)
	case errors.Is(err, proxy.ErrDenied):
		f.condition = spool.Stuck(spool.CodeNetwork, reason, site.RemedyProxy)
	case keyring.IsProxyFault(err):
		f.condition = spool.Stuck(spool.CodeNetwork, reason, site.RemedyPassThrough)
	case errors.Is(err, httpapi.ErrOutdated):
		f.condition = spool.Stuck(spool.CodeNetwork, reason, "upgrade those members; the inbox then registers by itself")
	case site.IsUnsent(err):
		f.condition = spool.Waiting(spool.CodeNetwork, reason, remedyUnsent)
	default:
		f.condition = spool.Waiting(spool.CodeNetwork, reason, "")
	}
	f.cause = err
}

func (f *lastFailure) get() spool.Condition {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.condition
}

// causedBy returns the condition if its cause is one of the given errors, and otherwise a healthy one.
func (f *lastFailure) causedBy(causes ...error) spool.Condition {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.ContainsFunc(causes, func(err error) bool { return errors.Is(f.cause, err) }) {
		return spool.Condition{}
	}
	return f.condition
}

// conflict returns the reason and the start of the current conflict, or the zero time if there is
// no conflict.
func (f *lastFailure) conflict() (reason string, since time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.condition.Reason, f.conflicting
}
