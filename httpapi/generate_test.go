package httpapi

import (
	"flag"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
)

var update = flag.Bool("update", false, "rewrite the generated part of openapi.yaml")

const schemasHeading = "    # The remaining schemas are generated from the Go types by 'go generate ./httpapi'. Do not edit them."

func TestGeneratedSchemasAreCurrent(t *testing.T) {
	// Schema names are released, because generated clients use them as type names.
	names := map[string]string{
		"problemJSON": "Problem", "legacyRegistered": "OriginalRegistered", "legacyAddressJSON": "OriginalAddress",
		"Role": "Role", "Mode": "Mode", "State": "CollectorState",
		"Detail": "ConditionDetail", "Part": "MessagePart", "Command": "RemedyStep",
	}
	// The roots are the bodies of requests and responses. The generator finds the types inside them.
	schemas, err := wiretest.GenerateSchemas([]string{".", "../spool/message"}, names,
		problemJSON{}, Status{}, ProblemList{}, Reloaded{}, Spools{}, Activity{}, Trace{}, PauseChange{}, Paused{},
		KeyDependents{}, KeyCarry{}, KeyCarried{}, ApprovalList{}, fsm.DevicePut{}, ReloadRequest{},
		History{}, HistoryPage{}, SharedSettings{}, Notified{}, Resend{}, Resent{}, Wait{}, Waited{},
		DeadList{}, DeadFilter{}, DeadChanged{}, QueueList{}, QueueChange{}, QueueChanged{}, QueueSkip{}, QueueSkipped{}, Withdrawal{}, Withdrawn{},
		Clusters{}, ClusterWithBacklog{}, NamedCollector{}, ClusterChange{}, CollectorChange{}, Registered{}, Members{}, Health{}, Transfer{}, Probe{}, ProbeAnswer{},
		GenerationNotice{}, RejoinRequest{}, Rejoined{},
		TableChange{}, SiteReport{}, SiteList{}, Tunnels{}, Parked{}, Reach{}, SiteRecords{},
		SiteChange{}, SitesChanged{}, GrantList{}, TokenList{}, TokenRequest{}, LoginLink{}, InvitationRequest{}, SiteInvitation{}, CertificateRequest{}, legacyRegistered{}, legacyAddressJSON{},
		SiteRevocation{}, RevokedSites{}, SiteReplacement{}, ReplacedSite{}, Inheritance{}, FirstDevice{}, SiteAdoption{}, AdoptedSites{},
		Backup{}, JobList{}, StageList{}, StageRequest{},
	)
	if err != nil {
		t.Fatal(err)
	}
	wiretest.WantGenerated(t, "openapi.yaml", schemasHeading, schemas, *update)
}
