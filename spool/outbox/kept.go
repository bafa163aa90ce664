package outbox

import "time"

// KeptFiles counts the deliveries that have met another file under their names, so that an inbox has kept both; see
// [spool.Receipt.Beside]. The count ends when there has been no such delivery for [ConflictTime].
type KeptFiles struct {
	Files int `json:"files"`
	// The other fields describe the last delivery.
	Name   string    `json:"name"`
	Beside string    `json:"beside"`
	At     time.Time `json:"at"`
}

func (k KeptFiles) unlessExpired() KeptFiles {
	if time.Since(k.At) >= ConflictTime {
		return KeptFiles{}
	}
	return k
}

func (k KeptFiles) line() conflictLine { return conflictLine{Kept: k, IsEnded: true} }

// Kept returns the recent deliveries for which an inbox has kept two files.
func (c *Conflicts) Kept() KeptFiles {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kept.unlessExpired()
}

func (c *Conflicts) keepLocked(v Offered, beside string) {
	files := c.kept.unlessExpired().Files + 1
	c.changeLocked(KeptFiles{Files: files, Name: v.Name, Beside: beside, At: time.Now()}.line())
}
