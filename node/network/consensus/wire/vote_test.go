package wire

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// candidacy is the term and the log that a request for a vote describes.
type candidacy struct{ term, lastIndex, lastTerm uint64 }

// election is a link on which n2 is the candidate and n1 is a voter.
type election struct {
	*link
	t     *testing.T
	asked chan candidacy // the requests for a vote that n1 has received
}

// newElection returns an election in which the voter supports only the given candidacy.
func newElection(t *testing.T, candidate Raft, supported candidacy) election {
	e := election{link: newLink(t), t: t, asked: make(chan candidacy, 10)}
	e.n2.SetRaft(candidate)
	go func() {
		for {
			select {
			case rpc := <-e.n1.Consumer():
				e.respond(rpc, supported)
			case <-t.Context().Done():
				return
			}
		}
	}()
	return e
}

func (e election) respond(rpc raft.RPC, supported candidacy) {
	switch req := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		c := candidacy{req.Term, req.LastLogIndex, req.LastLogTerm}
		rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term, Granted: c == supported}, nil)
	case *raft.RequestVoteRequest:
		c := candidacy{req.Term, req.LastLogIndex, req.LastLogTerm}
		e.asked <- c
		rpc.Respond(&raft.RequestVoteResponse{Term: req.Term, Granted: c == supported}, nil)
	}
}

func (e election) mustRequestPreVote(c candidacy) {
	e.t.Helper()
	req := &raft.RequestPreVoteRequest{Term: c.term, LastLogIndex: c.lastIndex, LastLogTerm: c.lastTerm}
	if err := e.n2.RequestPreVote("n1", e.n1.LocalAddr(), req, new(raft.RequestPreVoteResponse)); err != nil {
		e.t.Fatal(err)
	}
}

func (e election) mustRequestVote(c candidacy) (isGranted bool) {
	e.t.Helper()
	req := &raft.RequestVoteRequest{Term: c.term, LastLogIndex: c.lastIndex, LastLogTerm: c.lastTerm}
	var resp raft.RequestVoteResponse
	if err := e.n2.RequestVote("n1", e.n1.LocalAddr(), req, &resp); err != nil {
		e.t.Fatal(err)
	}
	return resp.Granted
}

// mustHaveAsked checks the requests for a vote that the voter has received since the last call.
func (e election) mustHaveAsked(want ...candidacy) {
	e.t.Helper()
	synctest.Wait()
	var got []candidacy
	for len(e.asked) > 0 {
		got = append(got, <-e.asked)
	}
	if !slices.Equal(got, want) {
		e.t.Fatalf("the voter has received %+v, want %+v", got, want)
	}
}

// oneOfFive is one of five voters.
type oneOfFive struct{ raftInTerm }

func (oneOfFive) Quorum() int { return 3 }

func TestEarlyRequestRepeatsThePreVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := candidacy{term: 4, lastIndex: 9, lastTerm: 2}
		e := newElection(t, raftInTerm(3), own)
		e.mustRequestPreVote(own)
		e.mustHaveAsked(own)
		if !e.mustRequestVote(own) {
			t.Error("raft does not get the early vote")
		}
		e.mustHaveAsked()
	})
}

func TestEarlyRequestNeedsAQuorumOfPreVotes(t *testing.T) {
	own := candidacy{term: 4, lastIndex: 9, lastTerm: 2}
	for _, tc := range []struct {
		name      string
		candidate Raft
		supported candidacy
	}{
		{"no supporter among three voters", raftInTerm(3), candidacy{}},
		{"one supporter among five voters", oneOfFive{3}, own},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newElection(t, tc.candidate, tc.supported)
				e.mustRequestPreVote(own)
				e.mustHaveAsked()
			})
		})
	}
}

func TestEarlyVoteCountsOnlyForAnEqualRequest(t *testing.T) {
	early := candidacy{term: 4, lastIndex: 9, lastTerm: 2}
	for name, later := range map[string]candidacy{
		"a later term":          {term: 5, lastIndex: 9, lastTerm: 2},
		"a shorter log":         {term: 4, lastIndex: 8, lastTerm: 2},
		"a replaced last entry": {term: 4, lastIndex: 9, lastTerm: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newElection(t, raftInTerm(3), early)
				e.mustRequestPreVote(early)
				e.mustHaveAsked(early)
				if e.mustRequestVote(later) {
					t.Error("raft gets a vote that the voter has not granted")
				}
				e.mustHaveAsked(later)
			})
		})
	}
}
