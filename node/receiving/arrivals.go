package receiving

import "github.com/bucket-relay/bucket-relay/spool/inbox"

// Arrival describes a published file for [Config.Arrived].
type Arrival struct {
	Collector string
	Node      string // id of the sending node; "" if it is unknown
	Site      string // the name that the sender's token was issued for; may be empty
	Bytes     int64
}

// publishedFunc returns the function for inbox.Config.Published. It records the files in the history and in
// the collector's retentionObserver, and reports each to [Config.Arrived].
func (in *Inboxes) publishedFunc(r *role, record recorder) func([]inbox.Publication) {
	senderOf := func(p inbox.Publication) string { return in.names.of(p.Sender, "", record.eventOf(p).Peer) }
	return func(all []inbox.Publication) {
		record.published(all)
		for _, p := range all {
			r.recordPublished(p, senderOf)
			if in.cfg.Arrived != nil {
				in.cfg.Arrived(Arrival{Collector: record.collector, Node: record.eventOf(p).Peer, Site: p.Sender.Name, Bytes: p.Size})
			}
		}
	}
}

func (r *role) recordPublished(p inbox.Publication, senderOf func(inbox.Publication) string) {
	if r.acknowledgesProcessed() {
		r.retention.published(p, senderOf)
	}
	if r.cfg.Worker {
		r.outcomes.published(p)
	}
	if r.cache != nil {
		r.recordUpload(p.ID)
	}
}
