package delivery

import (
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// recordConflicts passes the receipts of a request to the outbox's conflicts, and logs the files that the inbox has not
// stored. It precedes the removal of the files, so that no account shows them as delivered.
func (r *request) recordConflicts() {
	conflicts := r.env.outbox.Conflicts()
	var lost, harmless, kept []int
	for i, f := range r.Files {
		if r.results[i].Err != nil {
			continue
		}
		receipt := &r.results[i].Receipt
		winner, isNew := conflicts.Record(r.offered(f), *receipt)
		receipt.Winner = winner // for the history
		if receipt.Beside != "" {
			kept = append(kept, i)
		}
		if isNew {
			lost = append(lost, i)
		} else if receipt.Superseded && winner == "" {
			harmless = append(harmless, i)
		}
	}
	_ = conflicts.Sync() // the removal of the files tries again, and reports the error
	if len(lost) > 0 {
		r.env.events.log.Warn("the inbox has not stored the file, because it has kept the version of another outbox",
			"name", r.Files[lost[0]].item.Name, "files", len(lost), "collector", r.to.id, "winner", r.results[lost[0]].Receipt.Winner,
			"remedy", "to keep the files of each sender, give the inbox the option by-sender; the node's status says how to publish this version instead")
	}
	if len(kept) > 0 {
		r.env.events.log.Warn("the inbox had another file under the name, and has kept both",
			"name", r.Files[kept[0]].item.Name, "files", len(kept), "collector", r.to.id, "beside", r.results[kept[0]].Receipt.Beside,
			"remedy", "remove the file that you do not need; if several machines copy to the inbox, give it the option by-sender")
	}
	if len(harmless) > 0 {
		r.env.events.log.Info("the inbox has kept a newer version of the file", "name", r.Files[harmless[0]].item.Name, "files", len(harmless), "collector", r.to.id)
	}
}

// offered describes the last offer of a file.
func (r *request) offered(f *file) outbox.Offered {
	return outbox.Offered{Name: f.item.Name, Queue: r.to.name, Position: f.firstClaim, Wins: f.wins}
}
