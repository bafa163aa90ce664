package sftp

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// probeMark is part of the name of every probe file.
const probeMark = "bucket-relay-probe"

var errNoProbe = errors.New("with --in-place, the partner could take a test file")

// canProbe reports whether there is a name that the partner leaves alone.
func (s *Server) canProbe() bool { return !s.cfg.InPlace || s.cfg.ProbeName != "" }

// Probe implements remote.Prober. It writes a file under a temporary name, renames it to a second temporary
// name and removes it. With Config.InPlace it only writes and removes Config.ProbeName, and returns an
// error if that is empty.
func (s *Server) Probe(ctx context.Context) error {
	if !s.canProbe() {
		return errNoProbe
	}
	return s.with(ctx, func(d remoteDir) error {
		if s.cfg.InPlace {
			return d.probeInPlace()
		}
		return d.probeWithRename(cmp.Or(s.cfg.ProbeName, probeMark))
	})
}

func (d remoteDir) probeInPlace() error {
	err := d.writeProbe(d.cfg.ProbeName)
	_ = d.remove(d.cfg.ProbeName) // the next probe tries again
	return err
}

func (d remoteDir) probeWithRename(name string) error {
	if err := d.checkRenames(name); err != nil {
		return err
	}
	first := d.temp.fixed(name)
	second := d.temp.fixed("2-" + name)
	switch {
	case d.temp.hasDir(): // the rename must show that the destination directory accepts files
		second = tempName(DefaultTempName).fixed(name)
	case d.temp.hasID(): // a name filter may depend on the start of the name
		second = d.temp.expand(name, strings.Repeat("1", idDigits))
	}
	current := first
	defer func() { _ = d.remove(current) }() // the next probe tries again
	if err := d.writeProbe(first); err != nil {
		return err
	}
	_ = d.remove(second) // an earlier probe that stays makes the rename fail
	if err := d.rename(first, second); err != nil {
		return err
	}
	current = second
	return nil
}

func (d remoteDir) writeProbe(name string) error {
	out, _, err := d.recreate(name)
	if err != nil {
		return err
	}
	content := &remote.File{Content: strings.NewReader(probeMark), Size: int64(len(probeMark))}
	return cmp.Or(send(out, content), out.Close())
}
