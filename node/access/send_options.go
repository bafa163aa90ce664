package access

import (
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

const sendOptionPrefix = "outbox:"

// SendOptionParts returns the values of the settings of outboxes, by the names of their parts.
func SendOptionParts(all fsm.SendOptions) map[string]string {
	parts := map[string]string{}
	for cluster, settings := range all {
		for name, value := range settings {
			parts[sendOptionPrefix+cluster+","+name] = value
		}
	}
	return parts
}

// withSendOptionParts is [WithParts] for the settings of outboxes.
func withSendOptionParts(g, from fsm.Grant, parts []string) fsm.Grant {
	for _, part := range parts {
		setting, isSetting := strings.CutPrefix(part, sendOptionPrefix)
		if cluster, name, _ := strings.Cut(setting, ","); isSetting && from.Allows(keyring.ScopeSend+cluster) {
			g.SendOptions = g.SendOptions.Edited(fsm.SendOptions{cluster: {name: from.SendOptions[cluster][name]}})
		}
	}
	return g
}

// checkSendOptions validates the settings of outboxes in a request for a token.
func checkSendOptions(req httpapi.TokenRequest) error {
	for _, cluster := range fsm.SendOptions(req.SendOptions).Clusters() {
		if req.Site == "" || !(keyring.Token{Scopes: req.Scopes}).May(keyring.ScopeSend+cluster) {
			return httpapi.Problemf(httpapi.ErrInvalid, "send_options for %.100q needs a site with an outbox for that cluster", cluster)
		}
	}
	if err := config.CheckSendOptions(req.SendOptions, req.Subdirectories); err != nil {
		return httpapi.Problemf(httpapi.ErrInvalid, "%v", err)
	}
	return nil
}
