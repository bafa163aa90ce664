package sending

import (
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// queueCommand matches a command for one queue in a remedy, without its closing backtick. The group is the queue.
var queueCommand = regexp.MustCompile("`bucket-relay queue (?:move|drop|skip) ([^ `]+)[^`]*")

// selectOutbox adds --outbox to the commands in a remedy whose queue exists in another outbox too.
func (o *Outboxes) selectOutbox(r *role, remedy string) string {
	return queueCommand.ReplaceAllStringFunc(remedy, func(command string) string {
		queue := queueCommand.FindStringSubmatch(command)[1]
		hasQueue := func(other *role) bool { return other != r && other.uploader.HasQueue(queue) }
		if strings.Contains(command, " --outbox ") || !slices.ContainsFunc(o.all(), hasQueue) {
			return command
		}
		return command + " --outbox " + config.ShellWord(r.name)
	})
}
