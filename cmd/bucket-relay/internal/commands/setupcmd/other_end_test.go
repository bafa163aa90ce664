package setupcmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func TestStepHasTheFormOfItsSites(t *testing.T) {
	t.Parallel()
	e := otherEnd{change: &setup.Change{}, sites: []httpapi.Site{{Name: "till", Windows: true}, {Name: "van"}}}
	e.change.Owner = &userdb.User{}
	for _, test := range []struct {
		nodes []string
		want  nextStep
	}{
		{nil, nextStep{"There", "sudo bucket-relay add 'a b'"}},
		{[]string{"van"}, nextStep{"There", "sudo bucket-relay add 'a b'"}},
		{[]string{"till"}, nextStep{"There, as administrator", `bucket-relay add "a b"`}},
		{[]string{"till", "van"}, nextStep{"There; on Windows, as administrator and without sudo", "sudo bucket-relay add 'a b'"}},
	} {
		if got := e.stepOn(test.nodes, "There", []string{"add", "a b"}); got != test.want {
			t.Errorf("%v: got %q, want %q", test.nodes, got, test.want)
		}
	}
}
