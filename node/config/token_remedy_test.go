package config

import (
	"strings"
	"testing"
)

func TestReplacedDeviceIsToldToStopBeforeAnotherInvitation(t *testing.T) {
	before, _, found := strings.Cut(TokenRemedies{Site: "shop"}.Rejected().String(), "invite shop --replace")
	if !found || !strings.Contains(before, "stop this node") {
		t.Errorf("the remedy begins with %q", before)
	}
}
