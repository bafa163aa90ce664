package copydir

// recordSettled notes the feeds whose files have all left the outbox.
func (c *Copier) recordSettled() {
	limit, held := c.ledger.head, c.cfg.Outbox.CountHeld()
	if all := c.ledger.allWithheld(); len(all) > 0 {
		limit = all[0].Version
	}
	for _, f := range c.ledger.feeds {
		isEmpty := c.usage[f.Target].files+held[f.Target] == 0
		if f.Lane.isPermanent() && f.Settled < min(f.Cursor, limit) && isEmpty {
			f.Settled = min(f.Cursor, limit)
			c.ledger.setFeed(f)
		}
	}
}

// bindToOutbox rewinds the feeds if the log has outlived its queues, as after the restore of a backup. The files that may
// have been queued there are sent again.
func (c *Copier) bindToOutbox() error {
	l, id := c.ledger, c.cfg.Outbox.SpoolID().String()
	if l.outbox == id {
		return nil
	}
	hasQueues := c.cfg.IsFormerID != nil && c.cfg.IsFormerID(l.outbox)
	if !hasQueues {
		c.rewindFeeds()
	}
	l.outbox, l.pending.Outbox = id, id
	return l.commit()
}

func (c *Copier) rewindFeeds() {
	l := c.ledger
	if l.outbox != "" {
		c.cfg.Logger.Info("the record of copied files belongs to a lost outbox; sending the files again that it does not show as delivered")
	}
	for _, f := range l.feeds {
		f.Cursor = f.Settled
		l.setFeed(f)
	}
}
