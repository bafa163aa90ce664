package fleet

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestSendOptionsReturnWithTheirRight(t *testing.T) {
	ordered := fsm.SendOptions{"sales": {"ordered": "true"}}
	g := fsm.Grant{Scopes: []string{"send:sales", "send:stock"}}
	for i, step := range []struct {
		change    httpapi.SiteChange
		isSkipped bool
		want      fsm.SendOptions
	}{
		{httpapi.SiteChange{SendOptions: ordered}, false, ordered},
		{httpapi.SiteChange{Subdirectories: new(true)}, true, ordered},
		{httpapi.SiteChange{StopSend: []string{"sales"}}, false, nil},
		{httpapi.SiteChange{SendOptions: ordered}, true, nil},
		{httpapi.SiteChange{Send: []string{"sales"}}, false, ordered},
		{httpapi.SiteChange{SendOptions: fsm.SendOptions{"sales": {"ordered": ""}}}, false, nil},
	} {
		step.change.Sites = []string{"shop"}
		change, err := parseRightsChange(step.change)
		if err != nil {
			t.Fatal(err)
		}
		next, err := change.apply(g, true)
		if err == nil {
			g = next
		}
		if (err != nil) != step.isSkipped || !g.ActiveSendOptions().Equal(step.want) {
			t.Errorf("step %d: got %v, %v", i, g.ActiveSendOptions(), err)
		}
	}
}
