package connectorcmd

import (
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// parseCommandFlags returns a command with the flags that each and work share.
func parseCommandFlags(t *testing.T, args ...string) (*cobra.Command, *each.Config) {
	t.Helper()
	cmd, cfg := &cobra.Command{}, &each.Config{}
	registerCommandFlags(cmd, cfg)
	if err := cmd.Flags().Parse(args); err != nil {
		t.Fatal(err)
	}
	return cmd, cfg
}

func TestServiceKeepsTheDefaultsUnderWhichItWasInstalled(t *testing.T) {
	cmd, cfg := parseCommandFlags(t)
	if kept := keepFormerDefaults(cmd, cfg, true); cfg.Scratch || cfg.Empty != each.EmptyDrop || len(kept) != 2 {
		t.Errorf("a service of 0.12.0 has %+v, and reports %q", cfg, kept)
	}

	var s serviceFlags
	s.register(&cobra.Command{})
	for _, given := range [][]string{nil, {"--scratch=false"}} {
		cmd, _ = parseCommandFlags(t, given...)
		if err := storeDefaults(cmd, true); err != nil {
			t.Fatal(err)
		}
		stored := s.flagsForService(cmd.Flags(), nil)
		cmd, cfg = parseCommandFlags(t, stored...)
		kept := keepFormerDefaults(cmd, cfg, true)
		if cfg.Scratch == slices.Contains(given, "--scratch=false") || cfg.Empty != each.EmptyFail || kept != nil {
			t.Errorf("a new service with the arguments %q has %+v, and reports %q", stored, cfg, kept)
		}
	}
}

func TestOnlyTheUserLetsAnImporterLoseItsFiles(t *testing.T) {
	var s serviceFlags
	s.register(&cobra.Command{})
	for _, c := range []struct {
		given    []string
		discards bool
	}{{nil, false}, {[]string{"--scratch"}, true}, {[]string{"--discard-files"}, true}} {
		cmd, _ := parseCommandFlags(t, c.given...)
		inForeground := discardsFiles(cmd)
		if err := storeDefaults(cmd, false); err != nil {
			t.Fatal(err)
		}
		service, _ := parseCommandFlags(t, s.flagsForService(cmd.Flags(), nil)...)
		if asService := discardsFiles(service); inForeground != c.discards || asService != c.discards {
			t.Errorf("%q discards files: %t, and as a service: %t", c.given, inForeground, asService)
		}
	}
}
