package wire

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// This file asks for votes earlier than raft does. Raft first writes the candidate's new term, and the voters would
// start rival elections in the meantime. The early request leaves as soon as a quorum has granted the pre-vote.
//
// # Why the early request is safe
//
// The request leaves before the new term T is durable on the candidate. The candidate can therefore crash, restart in
// term T-1, let a leader change its log, and campaign in term T again. Raft's requestVote then repeats the vote without
// comparing the logs. A vote may thus count for a log that the voter has never checked, and even for a
// shorter log. The two guarantees of an election hold nevertheless.
//
// A term has at most one leader. Each voter stores one vote per term, as usual. The candidate counts responses only in
// raft's main loop, after electSelf has stored term T and the candidate's own vote. From then on it can never campaign
// in term T again. If it stores a vote for a rival instead, the early votes are only wasted.
//
// The leader of term T has every entry that is committed in an earlier term. Assume that this holds for all leaders
// before T. Let a quorum store the entry E in a term U < T, so that E is committed, at whatever time.
//
//  1. Some voter is both in that quorum and in the quorum that elects the candidate. It stored E before it first voted
//     in term T, because it rejects the leader of U afterwards. (If that voter is the candidate, continue at step 3.)
//  2. The voter compared the logs before its first vote. The request described a log that the candidate had on disk in
//     term T-1. By raft's usual argument (section 5.4.3 of the paper), that log contained E.
//  3. Until the candidate stores term T, only the leader of T-1 can change its log. The candidate rejects older leaders,
//     because term T-1 was durable before the pre-vote. A newer leader raises its term to T or more, after which it
//     cannot campaign in term T.
//  4. The leader of T-1 has E, either as the leader of U or by the assumption. A follower deletes entries only from the
//     first conflict with its leader's log, and a snapshot replaces only entries that it contains. So the candidate
//     keeps E, even if it crashes between a deletion and the following append.
//
// The candidate can thus lose only entries that no earlier term commits. The same steps apply without a crash, if
// the leader of T-1 reaches the candidate while the early request is in flight. They also cover changes of the
// configuration, which are log entries and add or remove one voter at a time, so that the quorums still overlap.
//
// Three rules keep the argument true: ask only for the term after the stored one, describe only a log that is on disk,
// and pass an early response to raft only as the result of raft's own request. Like raft itself, the argument assumes
// that a stored vote was really cast; storeVote in package store ensures that.

// voteRequest asks one voter for its vote. Only the first call sends the request; all calls wait for its result.
type voteRequest func() (raft.RequestVoteResponse, error)

// RequestPreVote implements raft.WithPreVote. Once a quorum has granted the pre-vote, it asks these supporters for
// their votes. The comment at the top of this file explains why that is safe.
func (t *Transport) RequestPreVote(
	id raft.ServerID, addr raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	t.ballot.beginPreVote(args)
	err := t.inner.RequestPreVote(id, t.target(id, addr), args, resp)
	t.contacts.record(string(id), err)
	local := t.raft.Load()
	if err != nil || !resp.Granted || local == nil {
		return err
	}
	request := t.newVoteRequest(id, addr, &raft.RequestVoteRequest{
		RPCHeader:    args.RPCHeader,
		Term:         args.Term,
		LastLogIndex: args.LastLogIndex,
		LastLogTerm:  args.LastLogTerm,
	})
	due := t.ballot.grantPreVote(args, string(id), request, (*local).Quorum())
	for _, send := range due {
		t.work.Go(func() { _, _ = send() }) // RequestVote returns the result
	}
	if len(due) > 0 {
		t.awaitIdle() // raft must adopt the longer timeout before it counts this response and starts to write
	}
	return nil
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(
	id raft.ServerID, addr raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) (err error) {
	send := t.ballot.beginVote(args, string(id), t.newVoteRequest(id, addr, args))
	defer t.ballot.endVote(args, string(id))
	*resp, err = send()
	return err
}

func (t *Transport) newVoteRequest(id raft.ServerID, addr raft.ServerAddress, args *raft.RequestVoteRequest) voteRequest {
	var resp raft.RequestVoteResponse
	var err error
	var isSent atomic.Bool
	done := make(chan struct{}) // a wait for a sync.Once would stop simulated time
	return func() (raft.RequestVoteResponse, error) {
		if isSent.CompareAndSwap(false, true) {
			err = t.inner.RequestVote(id, t.target(id, addr), args, &resp)
			t.contacts.record(string(id), err)
			close(done)
		}
		<-done
		return resp, err
	}
}

// TimeoutNow implements raft.Transport.
func (t *Transport) TimeoutNow(
	id raft.ServerID, addr raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	err := t.inner.TimeoutNow(id, t.target(id, addr), args, resp)
	local := t.raft.Load()
	if err == nil && local != nil {
		(*local).AwaitSuccessor()
	}
	return err
}

// idleChecks is how often awaitIdle checks the main loop, once a millisecond.
const idleChecks = 100

// awaitIdle waits briefly until raft's main loop has handled all pending events. A send that does not block succeeds
// only while the loop waits in its select. Raft rejects the empty request without any effect.
func (t *Transport) awaitIdle() {
	empty := raft.RPC{RespChan: make(chan raft.RPCResponse, 1)}
	for range idleChecks {
		select {
		case t.requests <- empty:
			return
		default:
			time.Sleep(time.Millisecond)
		}
	}
}

// holdElection passes the state of the ballot to raft.
func (t *Transport) holdElection(hold bool) {
	if local := t.raft.Load(); local != nil {
		(*local).HoldElection(hold)
	}
}
