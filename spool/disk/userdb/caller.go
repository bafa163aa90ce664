package userdb

import (
	"cmp"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

// OwnName returns the name of the user that runs this process, or else the user id. Remedies name that user, so
// OwnName never waits for a name service.
func OwnName() string { return ownName() }

var ownName = sync.OnceValue(func() string {
	id := strconv.Itoa(os.Geteuid())
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	if id == "-1" { // Windows
		return cmp.Or(LoginName(), id)
	}
	return id
})

// LoginName returns the name of the current user, which may come from the environment, or "" if it is unknown.
func LoginName() string {
	u, err := user.Current()
	if err != nil {
		return ""
	}
	return u.Username
}

// Operator returns the user who runs this command through sudo or doas, or nil if root has logged in directly.
func Operator() *User {
	name := cmp.Or(os.Getenv("SUDO_USER"), os.Getenv("DOAS_USER"))
	if name == "" {
		return nil
	}
	if u, err := Lookup(name); err == nil && u.UID != 0 {
		return u
	}
	return nil
}

// StartedBySudo reports whether the operator has put sudo in front of this program, and so needs it for the
// commands that the program suggests. In a root shell it is false, even if sudo has started that shell.
func StartedBySudo() bool {
	program, _, _ := strings.Cut(os.Getenv("SUDO_COMMAND"), " ")
	return program != "" && filepath.Base(program) == filepath.Base(os.Args[0])
}
