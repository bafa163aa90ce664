package network

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// The requests go to a follower, because only the node that checks a token knows whether it names a site.
func TestCollectorsOfATokenAreLimited(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newThreeNodes(t)
		via := f.nodes[f.follower()]
		for _, id := range []string{"shop", "fleet"} {
			token := httpapi.Token{ID: id, Scopes: []string{"collect:*"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
			if err := via.mustRecords().PutToken(t.Context(), token); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the token's record", func() (bool, string) { return via.mustRecords().TokenScopes(id) != nil, "" })
		}
		h := admin.New(admin.Config{Identify: func(r *http.Request) httpapi.Caller {
			return httpapi.Caller{Site: map[string]string{"shop": "shop"}[via.ShownToken(r.Context())]}
		}}, via.Handlers())
		put := func(token, node string, number int) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(context.WithValue(t.Context(), shownKey{}, token), http.MethodPut,
				fmt.Sprintf("http://localhost/v1/clusters/%s/collectors/%[1]s%d", token, number),
				strings.NewReader(`{"node":"`+node+`","address":"127.0.201.9","external":true,"heartbeat":"1m"}`)))
			return w
		}
		want := func(step string, w *httptest.ResponseRecorder, status int, text string) {
			t.Helper()
			if w.Code != status || !strings.Contains(w.Body.String(), text) {
				t.Errorf("%s: %d %s", step, w.Code, w.Body)
			}
		}
		nodes := []string{keyring.NewClientKey().ID(), keyring.NewClientKey().ID(), keyring.NewClientKey().ID()}
		var wg sync.WaitGroup
		for worker := range 16 {
			wg.Go(func() {
				for i := worker; i < maxSiteCollectors; i += 16 {
					want("two machines of a site", put("shop", nodes[i%2], i), http.StatusOK, "")
					want("one machine of a fleet", put("fleet", nodes[2], i), http.StatusOK, "")
				}
			})
		}
		wg.Wait()
		const next = maxSiteCollectors
		want("the site's next collector", put("shop", nodes[0], next), http.StatusForbidden, "token shop of site shop has reached the limit of 256")
		want("the machine's next collector", put("fleet", nodes[2], next), http.StatusForbidden, "this node has reached the limit of 256")
		want("another machine of the fleet", put("fleet", keyring.NewClientKey().ID(), next), http.StatusOK, "")
		want("a heartbeat", put("shop", nodes[0], 0), http.StatusOK, "")
		if err := via.mustMember().DeleteCollector(t.Context(), "shop", "shop0"); err != nil {
			t.Fatal(err)
		}
		want("after the remedy", put("shop", nodes[0], next), http.StatusOK, "")
	})
}

func TestQuotaCountsRegistrationsInFlight(t *testing.T) {
	t.Parallel()
	var q quota
	state := fsm.New()
	put := func(number int) fsm.CollectorPut {
		return fsm.CollectorPut{ID: fsm.CollectorID(fmt.Sprint("c", number)), Token: "t"}
	}
	for i := range maxTokenCollectors - 1 {
		q.pending = append(q.pending, new(put(i)))
	}
	done, err := q.admit(state, put(-1), "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := q.admit(state, put(-2), ""); !errors.Is(err, httpapi.ErrForbidden) {
		t.Errorf("beside the last registration: %v", err)
	}
	done() // the registration has failed
	if _, err := q.admit(state, put(-2), ""); err != nil {
		t.Error(err)
	}
}
