package statuscmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestStrictVerificationFailsForAFileThatHasChangedSince(t *testing.T) {
	plain := httpapi.WaitedDirectory{Outcome: httpapi.WaitDelivered, Account: httpapi.Account{ToGo: 1}}
	verified := plain
	verified.Verification = &httpapi.Verification{}
	for name, c := range map[string]struct {
		directory         httpapi.WaitedDirectory
		isStrict, wantErr bool
	}{
		"--verify --strict": {verified, true, true},
		"--verify":          {verified, false, false},
		"--strict":          {plain, true, false},
	} {
		err := checkDelivered(httpapi.Waited{Directories: []httpapi.WaitedDirectory{c.directory}}, c.isStrict)
		if (err != nil) != c.wantErr {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
