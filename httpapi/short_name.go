package httpapi

import "github.com/bucket-relay/bucket-relay/spool/message"

// ShortName returns a result of [CollectorName] as commands and the page show it. See [message.ShortName].
func ShortName(name string) string { return message.ShortName(name) }
