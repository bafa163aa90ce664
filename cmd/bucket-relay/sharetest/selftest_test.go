//go:build shares && linux

package sharetest

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/selftest"
)

func TestSelftestNamesTheRoles(t *testing.T) {
	t.Parallel()
	onEach(t, allKinds, func(t *testing.T, v *volume) {
		output, exit := asAlice(t, "bucket-relay", "selftest", v.dir, "--json").Output()
		var report selftest.Report
		if err := json.Unmarshal(output, &report); err != nil {
			t.Fatalf("%v, %v: %s", exit, err, output)
		}
		got := map[string]bool{}
		for _, role := range report.Roles {
			got[role.Name] = role.Works
		}
		want := map[string]bool{"outbox": true, "copy": true, "archive": true, "each-out": true, "inbox": !v.isShare()}
		if !maps.Equal(got, want) {
			t.Errorf("want the roles %v, got %s", want, output)
		}
		await(t, "an empty directory", func() (bool, string) {
			left, err := os.ReadDir(v.stored)
			return err == nil && len(left) == 0, fmt.Sprint(left, err)
		})
	})
}
