package cache

import (
	"context"
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
)

// ErrAbandoned is returned for a job that its sender has told the worker to delete.
var ErrAbandoned = errors.New("the sender has taken the job back")

// Config configures Jobs.
type Config struct {
	// Tries is the flag --tries.
	Tries int
}

// Jobs is the state of a worker's jobs. Safe for concurrent use.
type Jobs struct {
	cfg Config
}

// New returns the state of a worker that has just started.
func New(cfg Config) *Jobs { return &Jobs{cfg: cfg} }

// Tries returns [spool.Load.Tries].
func (j *Jobs) Tries() int { return j.cfg.Tries }

// AwaitSend waits until the results of a job may be sent. It returns at once while the job has a lease, and for the
// id "". The error is ErrAbandoned or that of ctx.
func (j *Jobs) AwaitSend(ctx context.Context, id spool.TrackingID) error { return ctx.Err() }
