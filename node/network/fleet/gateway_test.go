package fleet

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

func TestThreatClientForASiteLimitsItsResponses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	id, err := datadir.OpenIdentity(dir, "hub")
	if err != nil {
		t.Fatal(err)
	}
	settings := access.Settings{Security: config.Security{Keys: keyring.NewRing(keyring.NewKey(time.Now()))}}
	control, err := access.Open(access.Config{Name: "hub", DataDir: dir, Identity: id, Settings: settings, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	g := NewGateway(GatewayConfig{
		Kind: config.KindMember, NodeID: "hub", Access: control,
		Table:   func() (fsm.Table, <-chan struct{}) { return fsm.Table{}, nil },
		Members: func() map[string]string { return nil },
	})
	defer g.Close()
	c, err := g.SiteClient("00000000-0000-8000-8000-000000000000")
	if err != nil {
		t.Fatal(err)
	}
	flood := `{"spools":[` + strings.Repeat("{},", 100_000) + `{}]}`
	if err := httpapi.DecodeFrom(c, []byte(flood), &httpapi.Spools{}); !errors.Is(err, httpapi.ErrResponseTooLarge) {
		t.Errorf("got %v", err)
	}
}
