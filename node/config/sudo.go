package config

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// StartedBySudo reports whether the operator has put sudo in front of this program, and so needs it for the
// commands that the program suggests. In a root shell it is false, even if sudo has started that shell.
func StartedBySudo() bool {
	program, _, _ := strings.Cut(os.Getenv("SUDO_COMMAND"), " ")
	return program != "" && filepath.Base(program) == filepath.Base(os.Args[0])
}

// operatorUsesSudo is also true in the service, because no operator logs in as its user.
func operatorUsesSudo() bool { return StartedBySudo() || spool.UserName() == "bucket-relay" }

// adminCommand completes a command that needs a member's token. The nodes of a network are
// usually installed alike, so this machine decides about sudo.
func adminCommand(c message.Command) message.Command {
	c.Root = operatorUsesSudo()
	return c
}

// newTokenCommand mentions the command that creates a token.
func newTokenCommand(args ...message.Subject) message.Subject {
	return adminCommand(message.Run("token new", args...)).Mention()
}

// sudoFor returns "sudo " if the operator needs it to change or create a path, and otherwise "".
func sudoFor(path string) string {
	for !exists(path) && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	owner, _ := ownerOf(path)
	if operatorUsesSudo() || os.Geteuid() > 0 && owner != os.Geteuid() {
		return "sudo "
	}
	return ""
}
