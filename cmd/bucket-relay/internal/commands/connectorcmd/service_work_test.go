package connectorcmd

import (
	"net"
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
)

func TestEveryFlagOfWorkReachesItsService(t *testing.T) {
	var s serviceFlags
	s.register(&cobra.Command{Use: "work"})
	given := NewWork("").Flags()
	samples := map[string]string{"bool": "true", "int": "7", "duration": "1h30m7s"}
	given.VisitAll(func(f *pflag.Flag) {
		value, ok := samples[f.Value.Type()]
		if !ok {
			value = "--a b"
		}
		if err := given.Set(f.Name, value); err != nil {
			t.Fatalf("add a sample for the type %s: %v", f.Value.Type(), err)
		}
	})
	installed := installedFlags(NewWork(""), instance.Installed{Args: s.flagsForService(given, nil)})
	given.VisitAll(func(f *pflag.Flag) {
		got := installed.Lookup(f.Name)
		if s.set.Lookup(f.Name) != nil || f.Name == "json" {
			if got.Changed {
				t.Errorf("the service gets --%s", f.Name)
			}
		} else if got.Value.String() != f.Value.String() {
			t.Errorf("--%s: the service gets %q, want %q", f.Name, got.Value, f.Value)
		}
	})
}

func TestAPoolIsAClusterOfOneNetwork(t *testing.T) {
	pool := poolOf(setup.Invitation{Name: "farm", NetworkID: "1", Collect: []string{"videos"}})
	for _, c := range []struct {
		name, network, cluster string
		isSame                 bool
	}{
		{"renewed", "1", "videos", true},
		{"farm", "2", "videos", false},
		{"farm", "1", "scans", false},
	} {
		other := poolOf(setup.Invitation{Name: c.name, NetworkID: c.network, Collect: []string{c.cluster}})
		if slices.Equal(pool, other) != c.isSame {
			t.Errorf("%+v: got %q beside %q", c, other, pool)
		}
	}
}

func TestOnlyTheReplacedServiceMayHaveThePortOfTheProbes(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }() // it has no connection
	address := listener.Addr().String()
	_, port, _ := net.SplitHostPort(address)
	for own, isAccepted := range map[string]bool{port: true, "1": false, "": false} {
		if err := (installedWorker{port: own}).checkPortIsFree(address); (err == nil) != isAccepted {
			t.Errorf("the service has the port %q: got %v", own, err)
		}
	}
}
