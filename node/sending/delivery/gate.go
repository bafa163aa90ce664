package delivery

import (
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// codeGated is the code of a file that Config.MaySendResult keeps back. That is no failure and no attempt.
	codeGated = "asking"
	// gatePause is the time until such a file is checked again.
	gatePause = 250 * time.Millisecond
)

var errGated = errors.New("the worker waits until the sender of its job confirms that the job is still wanted")

// isGated reports whether a file is a result that must not be sent yet. It never waits for the job's sender, because the
// other files of the request would wait too.
func (r *request) isGated(f *file) bool {
	maySend := r.env.cfg.MaySendResult
	if maySend == nil || r.isMove { // a result that moves has reached an inbox already
		return false
	}
	src, err := r.from.files.Open(f.item)
	if err != nil {
		return false // the reader gets the same error
	}
	job := spool.TrackingIDOf(src.Tag())
	_ = src.Close() // only read
	return job != "" && !maySend(job)
}

func wasGated(err error) bool { return errors.Is(err, errGated) }

// delayGated returns a file that was kept back to the schedule.
func (t *triage) delayGated(f *file) {
	f.code = codeGated
	f.reason = errGated.Error()
	f.standIn.retryAt = t.now.Add(gatePause) // a request to a stand-in also takes delayed files
	t.schedule.Delay(f, t.now.Add(gatePause))
}
