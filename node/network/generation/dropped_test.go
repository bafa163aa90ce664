package generation

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestDroppedChangesAreListed(t *testing.T) {
	now := time.UnixMilli(1000)
	base := func() fsm.View {
		return fsm.View{
			Nodes:  []fsm.Node{{ID: "1", Name: "hub"}},
			Tokens: []fsm.Token{{ID: "a", ExpiresMS: 2000}},
			Table: fsm.Table{
				Clusters: map[fsm.ClusterName]fsm.Cluster{"prices": {Name: "prices", Mode: fsm.ModeAll, Collectors: []fsm.Collector{{ID: "p1", Node: "1"}}}},
				Grants:   []fsm.Grant{{Token: "a", Site: "shop", Scopes: []string{"send:sales"}, ExpiresMS: 2000}},
			},
		}
	}
	change := func(v *fsm.View, do func(*fsm.Cluster)) {
		c := v.Table.Clusters["prices"]
		do(&c)
		v.Table.Clusters["prices"] = c
	}
	for want, differ := range map[string]func(*fsm.View){
		"": func(*fsm.View) {},
		"`bucket-relay clusters set prices --mode one": func(v *fsm.View) { change(v, func(c *fsm.Cluster) { c.Mode = fsm.ModeOne }) },
		"inbox prices on hub was draining":             func(v *fsm.View) { v.Table.Clusters["prices"].Collectors[0].State = fsm.StateDraining },
		"inbox prices on hub is not in the newer":      func(v *fsm.View) { v.Table.Clusters["prices"].Collectors[0].ID = "p2" },
		"site shop had the rights send:logs":           func(v *fsm.View) { v.Table.Grants[0].Scopes = []string{"send:logs"} },
		"token b (read) has no record": func(v *fsm.View) {
			v.Tokens = append(v.Tokens, fsm.Token{ID: "b", Scopes: []string{"read"}, ExpiresMS: 2000}, fsm.Token{ID: "expired", ExpiresMS: 500})
		},
		"member n2 is not in the newer generation": func(v *fsm.View) { v.Nodes = append(v.Nodes, fsm.Node{ID: "2", Name: "n2"}) },
	} {
		older := base()
		differ(&older)
		got := droppedChanges(older, base(), "1", now)
		if want == "" && len(got) > 0 {
			t.Errorf("equal states differ in %v", got)
		}
		if want != "" && (len(got) != 1 || !strings.Contains(got[0].String(), want)) {
			t.Errorf("got %v, want one change with %q", got, want)
		}
	}
}
