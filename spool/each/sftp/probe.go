package sftp

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/each"
)

const probeName = "bucket-relay-probe"

var errNoProbe = errors.New("with --in-place, the partner could take a test file")

// Probe implements each.Prober. It writes a file under a temporary name, renames it to a second temporary
// name and removes it. With Config.InPlace it returns an error and writes nothing.
func (s *Server) Probe(ctx context.Context) error {
	if s.cfg.InPlace {
		return errNoProbe
	}
	first, second := s.temp.fixed(probeName), s.temp.expand(probeName+"-2", strings.Repeat("1", idDigits))
	if s.temp.hasDir() { // the rename must show that the destination directory accepts files
		second = tempName(DefaultTempName).fixed(probeName)
	}
	return s.with(ctx, func(d directory) error {
		out, _, err := d.recreate(first)
		if err != nil {
			return err
		}
		_ = d.remove(second) // a leftover that stays makes the rename fail
		content := &each.File{Content: strings.NewReader(probeName), Size: int64(len(probeName))}
		if err = cmp.Or(send(out, content), out.Close()); err == nil {
			err = d.rename(first, second)
		}
		if err != nil {
			second = first
		}
		_ = d.remove(second) // the next probe tries again
		return err
	})
}
