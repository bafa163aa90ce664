package sftp

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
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
	return s.with(ctx, func(d directory) error {
		if s.cfg.InPlace {
			return d.probeInPlace()
		}
		return d.probeWithRename(cmp.Or(s.cfg.ProbeName, probeMark))
	})
}

func (d directory) probeInPlace() error {
	err := d.writeProbe(d.cfg.ProbeName)
	_ = d.remove(d.cfg.ProbeName) // the next probe tries again
	return err
}

func (d directory) probeWithRename(name string) error {
	if err := d.checkRenames(name); err != nil {
		return err
	}
	first, second := d.temp.fixed(name), d.temp.fixed("2-"+name)
	switch {
	case d.temp.hasDir(): // the rename must show that the destination directory accepts files
		second = tempName(DefaultTempName).fixed(name)
	case d.temp.hasID(): // a name filter may depend on the start of the name
		second = d.temp.expand(name, strings.Repeat("1", idDigits))
	}
	err := d.writeProbe(first)
	if err == nil {
		_ = d.remove(second) // a leftover that stays makes the rename fail
		err = d.rename(first, second)
	}
	if err != nil {
		second = first
	}
	_ = d.remove(second) // the next probe tries again
	return err
}

func (d directory) writeProbe(name string) error {
	out, _, err := d.recreate(name)
	if err != nil {
		return err
	}
	content := &remote.File{Content: strings.NewReader(probeMark), Size: int64(len(probeMark))}
	return cmp.Or(send(out, content), out.Close())
}
