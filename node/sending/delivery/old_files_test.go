package delivery

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestOldFilesAreRoutedToCollectors(t *testing.T) {
	all, one := cluster("all", fsm.ModeAll, "a", "b"), cluster("one", fsm.ModeOne, "x", "y")
	all.Collectors[1].State = fsm.StateDraining
	table := fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"all": all, "one": one, "empty": {Name: "empty"}}}
	preferred := "x"
	if routing.Score("y", "f") > routing.Score("x", "f") {
		preferred = "y"
	}
	for name, c := range map[string]struct {
		rules      Rules
		collectors []string
		want       string
	}{
		"mode all":                  {to("all", "all"), nil, "[{all@a true} {all@b true}] "},
		"mode one":                  {to("one"), nil, "[{one@" + preferred + " false}] "},
		"bound":                     {to("all", "one"), []string{"b", "y"}, "[{all@b true} {one@y false}] "},
		"unlisted in mode all":      {to("all"), []string{"gone"}, "[{all@gone true}] "},
		"unlisted in mode one":      {to("one"), []string{"gone", "too"}, "[{one@" + preferred + " false}] "},
		"one cluster is unknown":    {to("all", "other"), nil, "[] cluster other is unknown"},
		"bound, in unknown cluster": {to("other"), []string{"a"}, "[] cluster other is unknown"},
		"no collectors":             {to("empty"), nil, "[] cluster empty has no inboxes"},
	} {
		got, why := Routes{Rules: c.rules, Table: table}.RouteOld(outbox.OldFile{Name: "f", Collectors: c.collectors})
		if text := fmt.Sprint(got, " ", why.Text); text != c.want {
			t.Errorf("%s: got %q, want %q", name, text, c.want)
		}
	}
}
