package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestTunnelSettings(t *testing.T) {
	servers := []string{"https://hub:10088"}
	for want, c := range map[string]Config{
		"network.tunnel applies only to sites":      {Network: Network{Tunnel: true}},
		"network.tunnel needs a token":              {Network: Network{Tunnel: true, Servers: servers}},
		"network.remote_admin needs network.tunnel": {Network: Network{RemoteAdmin: true, Servers: servers}},
		"network.proxy applies only to sites":       {Network: Network{Proxy: "env"}},
		"is not the URL of an HTTP proxy":           {Network: Network{Proxy: "socks5://a:hunter2@proxy", Servers: servers}},
		"":                                          {Network: Network{Tunnel: true, RemoteAdmin: true, Proxy: "http://a:hunter2@proxy:3128", Servers: servers}, Security: Security{TokenFile: "token"}},
	} {
		var ps Problems
		c.checkTunnel(c.checker(&ps, "network"))
		if got := fmt.Sprint(ps); (len(ps) == 0) != (want == "") || !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("want %q, got %s", want, got)
		}
	}
}
