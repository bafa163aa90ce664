package spool

import (
	"os"
	"os/user"
	"strconv"
	"sync"
)

// UserName returns the name of the user that runs this process, or else the user id. Remedies name that user.
func UserName() string { return userName() }

var userName = sync.OnceValue(func() string {
	id := strconv.Itoa(os.Geteuid())
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	if u, err := user.Current(); err == nil && id == "-1" { // Windows
		return u.Username
	}
	return id
})
