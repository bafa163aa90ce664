package httpapi

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/wiretest"
)

var update = flag.Bool("update", false, "rewrite the generated parts of openapi.yaml and of the manual")

const schemasMarker = "    # The remaining schemas are generated from the Go types by 'go generate ./httpapi'. Do not edit them."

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
	wiretest.WantGenerated(t, "openapi.yaml", schemasMarker, schemas, *update)
}

func TestGeneratedMetricsTableIsCurrent(t *testing.T) {
	var rows strings.Builder
	for _, m := range metrics {
		fmt.Fprintf(&rows, "| `%s` | %s | %s | %s |\n", m.name, kindNames[m.kind], strings.Join(m.labels, ", "), m.help)
	}
	wiretest.WantGenerated(t, manualPage, "| Name | Type | Labels | Meaning |\n|---|---|---|---|", rows.String(), *update)
}
