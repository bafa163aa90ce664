package each

import (
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// stream is the content of an output that is a command's standard output. It is published under the input's name.
type stream struct {
	output *output

	part     disk.File // the incomplete output; nil once it is closed
	size     int64     // in bytes
	writeErr error     // the errors of all writes
}

func (s *stream) stage() disk.Dir { return s.output.outbox.Stage }

func (s *stream) create() (err error) {
	// An attempt that did not count had the same number, and may have failed to remove its file.
	if err := disk.RemoveIfExists(s.stage(), s.output.names.part); err != nil {
		return err
	}
	s.part, err = s.stage().Create(s.output.names.part, 0o666) // the umask determines the permissions
	return err
}

// Write appends to the incomplete output. After an error, the caller closes the pipe from the command.
func (s *stream) Write(p []byte) (int, error) {
	n, err := s.part.Write(p)
	s.size += int64(n)
	s.writeErr = errors.Join(s.writeErr, err)
	return n, err
}

func (s *stream) inspect() (isEmpty bool, err error) {
	if s.size == 0 {
		return true, nil
	}
	return false, s.output.checkIsSent(s.output.targetPath(), s.output.targetPath())
}

func (s *stream) seal(in *input) error {
	target := s.output.targetPath()
	s.output.statement.add(target)
	if err := s.output.setTag(s.part, in, spool.OnwardSeed(in.tag), target); err != nil {
		return err
	}
	if err := s.output.awaitTurn(s.part, time.Now()); err != nil {
		return err
	}
	syncErr := s.part.Sync()
	return errors.Join(syncErr, s.closePart())
}

func (s *stream) link() error { return s.output.linkFirst(s.stage(), s.output.names.whole) }

func (s *stream) revoke() error {
	err := disk.RemoveIfExists(s.stage(), s.output.names.whole)
	if disk.IsRejectedName(err) { // the rename has failed for the same reason
		return nil
	}
	return err
}

func (s *stream) tag() (string, error) { return readTag(s.stage(), s.output.names.whole) }

func (s *stream) moveIntoOutbox() error {
	o := s.output
	moveErr := o.move(s.stage(), o.names.whole, o.targetPath())
	return errors.Join(moveErr, o.outbox.Root.Sync())
}

func (s *stream) discard() error {
	closeErr := s.closePart()
	removeErr := s.output.whileInUse(func() error { return disk.RemoveIfExists(s.stage(), s.output.names.part) })
	return errors.Join(closeErr, removeErr)
}

func (s *stream) closePart() error {
	if s.part == nil {
		return nil
	}
	err := s.part.Close()
	s.part = nil
	return err
}
