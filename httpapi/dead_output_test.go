package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// printingNode has a dead letter whose command printed a secret.
type printingNode struct{ *fakeNode }

func (printingNode) ListDead(context.Context, DeadFilter, string, int) (DeadList, error) {
	return DeadList{Total: 1, Dead: []DeadFile{{Name: "a.json", Code: "exit-65", Reason: "exit code 65: secret", Output: "secret\n"}}}, nil
}

func TestOnlyAdminReadsCommandOutput(t *testing.T) {
	t.Parallel()
	node := printingNode{newFakeNode()}
	other := httptest.NewServer(NewAdmin(AdminConfig{Node: node}))
	t.Cleanup(other.Close)
	c, err := NewClient(other.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	for _, isAdmin := range []bool{true, false} {
		h := NewAdmin(AdminConfig{Node: node, Overview: fakeOverview{n2: c}, Authorize: func(_ *http.Request, right Right, _ string) error {
			if right == RightOperate && !isAdmin {
				return ErrForbidden
			}
			return nil
		}})
		for _, target := range []string{"/v1/dead", "/v1/dead?node=n2"} {
			got := mustRead(t, request(h, http.MethodGet, target, "localhost", nil))
			if strings.Count(got, "secret") != map[bool]int{true: 2}[isAdmin] || !strings.Contains(got, "exit code 65") || !strings.Contains(got, `"total":1`) {
				t.Errorf("%s, admin %t: %s", target, isAdmin, got)
			}
		}
	}
}

func TestWithoutOutputKeepsTheCause(t *testing.T) {
	for reason, want := range map[string]string{
		"exit code 1: a: b": "exit code 1", "signal: killed: a: b": "signal: killed", "signal: killed": "signal: killed",
		"command sh did not finish within --timeout 1s: a": "command sh did not finish within --timeout 1s",
	} {
		if got := (DeadFile{Reason: reason, Output: "a: b"}).WithoutOutput(); got.Reason != want || got.Output != "" {
			t.Errorf("%q: %+v", reason, got)
		}
	}
	if got := (DeadFile{Reason: "rejected: too large"}).WithoutOutput(); got.Reason != "rejected: too large" {
		t.Errorf("a dead letter of an outbox: %+v", got)
	}
}
