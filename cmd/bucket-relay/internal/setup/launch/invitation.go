package launch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ErrInvitationArgument is the error for an invitation on the command line.
var ErrInvitationArgument = errors.New("give the invitation in a file or on standard input; other users can see the arguments of a command")

// secretRun matches an argument that may be a token or a piece of an invitation, and must not be printed.
var secretRun = regexp.MustCompile(`[\w-]{60}`)

// ReadInvitation reads the invitation from the file that the first argument names, or else from standard input.
func ReadInvitation(ctx context.Context, c *cli.Call, args []string) (setup.Invitation, error) {
	source, in := "standard input", c.Stdin
	if len(args) > 0 && args[0] != "-" {
		f, err := os.Open(args[0])
		if err != nil && secretRun.MatchString(args[0]) {
			return setup.Invitation{}, cli.Usage(fmt.Errorf("the argument is not a readable file (%w); %w", errors.Unwrap(err), ErrInvitationArgument))
		}
		if err != nil {
			return setup.Invitation{}, err
		}
		defer func() { _ = f.Close() }() // only read
		source = args[0]
		in = f
	} else if c.IsInteractive() {
		fmt.Fprintln(c.Stderr, "Paste the invitation, and then press Enter"+message.BySystem(" and Ctrl-D.", ", Ctrl-Z and Enter."))
	}
	text, err := ReadAtMost(ctx, in, setup.MaxBytes)
	if err != nil {
		return setup.Invitation{}, fmt.Errorf("%s: %w", source, err)
	}
	if strings.TrimSpace(text) == "" {
		return setup.Invitation{}, fmt.Errorf("%s is empty; create an invitation with '%sbucket-relay invite' on a member", source, service.Sudo)
	}
	inv, err := setup.Parse(text)
	if err != nil {
		return inv, fmt.Errorf("%s: %w", source, err)
	}
	return inv, nil
}

// ReadAtMost reads up to limit bytes of text. It returns when ctx ends, because a read from a terminal cannot
// be interrupted.
func ReadAtMost(ctx context.Context, r io.Reader, limit int64) (string, error) {
	var text []byte
	done := make(chan error, 1)
	go func() {
		var err error
		text, err = io.ReadAll(io.LimitReader(r, limit))
		done <- err
	}()
	select {
	case err := <-done:
		return string(spool.DecodeBOM(text)), err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}
