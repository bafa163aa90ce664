//go:build unix

package config

import (
	"strings"
	"testing"
)

func TestRefusalOfAShareHasOneWholeCommand(t *testing.T) {
	const command = "bucket-relay each /srv/relay/in/orders --out '/mnt/my nas' --share"
	for isService, want := range map[bool]string{false: "`" + command + " -- cat`", true: "`sudo " + command + " --start -- cat`"} {
		got := shareRemedy(localInbox("orders", true), "/mnt/my nas", isService).String()
		if !strings.Contains(got, want) || strings.Count(got, "`") != 2 {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
