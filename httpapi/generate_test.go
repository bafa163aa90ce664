package httpapi

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi/wiretest"
)

var update = flag.Bool("update", false, "rewrite the generated parts of openapi.yaml and of the manual")

const schemasMarker = "    # The remaining schemas are generated from the Go types by 'go generate ./httpapi'. Do not edit them."

// wantGenerated checks that file ends with the line marker followed by want. With -update, it
// rewrites that part of the file instead.
func wantGenerated(t *testing.T, file, marker, want string) {
	t.Helper()
	head, got, found := strings.Cut(mustReadFile(t, file), marker+"\n")
	switch {
	case !found:
		t.Fatalf("%s lacks the line %q", file, marker)
	case got == want:
	case *update:
		if err := os.WriteFile(file, []byte(head+marker+"\n"+want), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s is stale; run 'go generate ./httpapi' (-want +got):\n%s", file, cmp.Diff(want, got))
	}
}

func TestGeneratedSchemasAreCurrent(t *testing.T) {
	// Schema names are released, because generated clients use them as type names.
	names := map[string]string{
		"problemJSON": "Problem", "legacyRegistered": "OriginalRegistered", "legacyAddressJSON": "OriginalAddress",
		"Role": "Role", "Mode": "Mode", "State": "CollectorState",
	}
	// The roots are the bodies of requests and responses. The generator finds the types inside them.
	schemas, err := wiretest.GenerateSchemas(".", names,
		problemJSON{}, Status{}, Reloaded{}, Spools{}, Activity{}, Trace{}, PauseChange{},
		History{}, HistoryPage{}, Resend{}, Resent{},
		DeadList{}, DeadFilter{}, DeadChanged{}, QueueList{}, QueueChange{}, QueueChanged{}, QueueSkip{}, QueueSkipped{},
		Clusters{}, ClusterChange{}, CollectorChange{}, Registered{}, Members{}, Health{}, Transfer{}, Probe{}, ProbeAnswer{},
		TableChange{}, SiteReport{}, SiteList{}, Tunnels{}, Reach{}, SiteRecords{},
		TokenList{}, TokenRequest{}, LoginLink{}, CertificateRequest{}, legacyRegistered{}, legacyAddressJSON{},
	)
	if err != nil {
		t.Fatal(err)
	}
	wantGenerated(t, "openapi.yaml", schemasMarker, schemas)
}

func TestGeneratedMetricsTableIsCurrent(t *testing.T) {
	var rows strings.Builder
	for _, m := range metrics {
		fmt.Fprintf(&rows, "| `%s` | %s | %s | %s |\n", m.name, kindNames[m.kind], strings.Join(m.labels, ", "), m.help)
	}
	wantGenerated(t, manualPage, "| Name | Type | Labels | Meaning |\n|---|---|---|---|", rows.String())
}
