package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// usageError is an invalid command line or configuration. It causes exit code 2.
type usageError struct{ err error }

// Usage marks an error as an invalid command line or configuration, which causes exit code 2.
func Usage(err error) error { return usageError{err} }

// IsUsage reports whether an error describes an invalid command line or configuration.
func IsUsage(err error) bool {
	_, is := errors.AsType[usageError](err)
	return is
}

// Error returns the message of the cause.
func (e usageError) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e usageError) Unwrap() error { return e.err }

// exitError is an error with an exit code of its own.
type exitError struct {
	error
	code int
}

// WithExitCode returns an error that ends the command with the given exit code.
func WithExitCode(err error, code int) error { return exitError{err, code} }

// Unwrap returns the cause.
func (e exitError) Unwrap() error { return e.error }

// ErrShown is returned by a command that has already printed its error.
var ErrShown = errors.New("already shown")

// Report prints an error and returns the corresponding exit code.
func Report(w io.Writer, cmd *cobra.Command, err error) int {
	code := 1
	problems, invalidConfig := errors.AsType[config.Problems](err)
	if IsUsage(err) || invalidConfig {
		code = 2
	}
	switch {
	case errors.Is(err, ErrShown):
	case invalidConfig:
		fmt.Fprintln(w, problems)
		fmt.Fprintf(w, "%s: %s in the configuration; nothing was done\n", cmd.CommandPath(), console.Count(len(problems), "error", "errors"))
	default:
		fmt.Fprintf(w, "%s: %s\n", cmd.CommandPath(), Explain(err))
		if code == 2 {
			fmt.Fprintf(w, "Run '%s --help' for usage.\n", cmd.CommandPath())
		}
	}
	if own, ok := errors.AsType[exitError](err); ok {
		return own.code
	}
	return code
}

// memberHint follows the error of a command that works only on a member.
const memberHint = "This node is a site. The command works only on a member, such as the machine that invited the site."

// Explain formats an error for the user. For a rejection by a node, it shows the node's message
// followed by the stable error code in parentheses.
func Explain(err error) string {
	_, sending := errors.AsType[*link.Error](err) // its message is already complete
	if p, ok := errors.AsType[*httpapi.Problem](err); ok && !sending {
		text := p.Detail
		if text == "" {
			text = p.Title
		}
		text = fmt.Sprintf("%s (%s)", text, p.Code)
		if _, remedy, found := strings.Cut(err.Error(), p.Error()+"; "); found { // added by the command
			text += "; " + remedy
		}
		if errors.Is(err, httpapi.ErrNoToken) {
			text += "\n" + credentials.TokenHint
		}
		if errors.Is(err, httpapi.ErrClientOnly) {
			text += "\n" + memberHint
		}
		if p.Code == "internal" && p.RequestID != "" {
			text += "\nThe node's log has the cause under request_id=" + console.Printable(p.RequestID) + "."
		}
		return text
	}
	switch {
	case errors.Is(err, keyring.ErrOtherKey):
		return err.Error() + "\nThe token was issued with a different network key. A member's user can create a new token with " + Suggest("token", "new") + ".\n" + credentials.TokenHint
	case errors.Is(err, keyring.ErrPlain), keyring.IsProxyFault(err): // the message already includes the remedy
	case errors.Is(err, datadir.ErrLocked):
		return err.Error() + "\nStop that node. To run two nodes on one machine, give each its own --data-dir and --http."
	case errors.Is(err, httpapi.ErrNoNode):
		return err.Error() + "\nCheck that the node is running" + message.BySystem("", " ('"+service.StartCommand+"' starts the service)") +
			", or select another node with --addr or BUCKET_RELAY_ADDR."
	}
	return err.Error()
}
