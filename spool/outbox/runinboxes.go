package outbox

import (
	"crypto/sha256"
	"fmt"
	"time"
)

// The results of one run must go to the same inbox. The caller records its choice before it sends the first of them:
//
//	run-inboxes/<hash of the run's key>    the text of the caller
//
// Results may still be unclaimed when the queues are empty, so a record that its caller has not removed expires instead.
const (
	runInboxesName = "run-inboxes"
	runInboxTime   = 30 * 24 * time.Hour
)

// RunInboxes stores a short text for each key. It is safe for concurrent use.
type RunInboxes struct {
	calls   *callGate
	records *recordDir
}

// RunInboxes returns the inboxes that runs have begun to go to.
func (o *Outbox) RunInboxes() *RunInboxes { return o.runInboxes }

// Get returns the text for a key, or "".
func (r *RunInboxes) Get(key string) (string, error) {
	if err := r.calls.enter(); err != nil {
		return "", err
	}
	defer r.calls.leave()
	text, err := r.records.read(runInboxName(key))
	return string(text), err
}

// Set durably replaces the text for a key.
func (r *RunInboxes) Set(key, text string) error {
	if err := r.calls.enter(); err != nil {
		return err
	}
	defer r.calls.leave()
	return r.records.write(map[string][]byte{runInboxName(key): []byte(text)})
}

// Remove removes the text for a key. It may return after a power cut.
func (r *RunInboxes) Remove(key string) {
	if r.calls.enter() == nil {
		defer r.calls.leave()
		r.records.remove(runInboxName(key))
	}
}

// Replace durably gives another text to all keys that have the text old.
func (r *RunInboxes) Replace(old, text string) error {
	if err := r.calls.enter(); err != nil {
		return err
	}
	defer r.calls.leave()
	texts := map[string][]byte{}
	for _, name := range r.records.names() {
		stored, err := r.records.read(name)
		if err != nil {
			return err
		}
		if string(stored) == old {
			texts[name] = []byte(text)
		}
	}
	if len(texts) == 0 {
		return nil
	}
	return r.records.write(texts)
}

// load lists the records of earlier runs of the outbox.
func (r *RunInboxes) load() error {
	err := r.records.load()
	r.records.expire(runInboxTime)
	return err
}

func runInboxName(key string) string {
	sum := sha256.Sum256([]byte(key))
	return fmt.Sprintf("%x", sum[:16])
}
