package userdb

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"time"
)

// ErrUnknown is returned when no database lists a name. getent reports most outages of a name service that way too.
var ErrUnknown = errors.New("does not exist on this machine")

// queryTimeout limits one query of the name service.
const queryTimeout = 15 * time.Second

// User is an account. On Windows its ids are 0.
type User struct {
	Name     string
	UID, GID int
	Groups   []int // supplementary groups
	Home     string
	// IsUnlisted marks a numeric id that no database lists, as in a container. Name and GID then repeat the id.
	IsUnlisted bool
}

// IDs returns the arguments for a change of owner. The ids of a nil User change nothing.
func (u *User) IDs() (uid, gid int) {
	if u == nil {
		return -1, -1
	}
	return u.UID, u.GID
}

// Lookup returns a user by name or numeric id. Only a name can result in ErrUnknown.
func Lookup(name string) (*User, error) {
	local, err := user.Lookup(name)
	uid, isID := parseID(name)
	switch {
	case err == nil:
		return fromLocal(local), nil
	case isID:
		return lookupID(uid)
	case isNumber(name): // getent would truncate it to a valid id
		return nil, fmt.Errorf("user %q %w", name, ErrUnknown)
	}
	return fromNameService(name)
}

// lookupID returns the user with an id. If the name service fails, it returns the error and an unlisted user.
func lookupID(uid int) (*User, error) {
	id := fmt.Sprint(uint32(uid))
	if local, err := user.LookupId(id); err == nil {
		return fromLocal(local), nil
	}
	u, err := fromNameService(id)
	if err != nil {
		u = &User{Name: id, UID: uid, GID: uid, IsUnlisted: true}
	}
	if errors.Is(err, ErrUnknown) {
		return u, nil
	}
	return u, err
}

// ByID returns the user with an id. The user is unlisted if the name service fails.
func ByID(uid int) *User {
	u, _ := lookupID(uid)
	return u
}

// GroupName returns the name of a group, or "" if it is unknown.
func GroupName(gid int) string {
	id := fmt.Sprint(uint32(gid))
	if local, err := user.LookupGroupId(id); err == nil {
		return local.Name
	}
	if fields, err := getent("group", id, 3); err == nil {
		return fields[0]
	}
	return ""
}

// LookupGroup returns the id of a group that is given by name or numeric id.
func LookupGroup(name string) (int, error) {
	if gid, ok := parseID(name); ok {
		return gid, nil
	}
	if local, err := user.LookupGroup(name); err == nil {
		return strconv.Atoi(local.Gid)
	}
	if isNumber(name) {
		return -1, fmt.Errorf("group %q %w", name, ErrUnknown)
	}
	fields, err := getent("group", name, 3) // name:password:gid:members
	if err != nil {
		return -1, fmt.Errorf("group %q %w", name, err)
	}
	return strconv.Atoi(fields[2])
}

func fromLocal(local *user.User) *User {
	u := &User{Name: local.Username, Home: local.HomeDir}
	u.UID, _ = parseID(local.Uid)
	u.GID, _ = parseID(local.Gid)
	groups, _ := local.GroupIds() // without a group database the user has no supplementary groups
	u.Groups = parseIDs(groups)
	return u
}

func fromNameService(name string) (*User, error) {
	fields, err := getent("passwd", name, 7) // name:password:uid:gid:comment:home:shell
	if err != nil {
		return nil, fmt.Errorf("user %q %w", name, err)
	}
	ids := parseIDs(fields[2:4])
	if len(ids) != 2 {
		return nil, fmt.Errorf("user %q has the invalid ids %q in the name service", name, fields[2:4])
	}
	groups, _ := query("id", "-G", "--", fields[0]) // as in fromLocal
	return &User{Name: fields[0], UID: ids[0], GID: ids[1], Groups: parseIDs(strings.Fields(groups)), Home: fields[len(fields)-2]}, nil
}

// getent returns the fields of an entry. Its error completes a sentence that begins with the name.
func getent(database, name string, minFields int) ([]string, error) {
	const exitNotFound = 2
	if name == "" || name[0] == '-' { // not every getent accepts "--"
		return nil, ErrUnknown
	}
	line, err := query("getent", database, name)
	exit, hasExited := errors.AsType[*exec.ExitError](err)
	hasNoEntry := hasExited && exit.ExitCode() == exitNotFound
	if hasNoEntry || errors.Is(err, exec.ErrNotFound) {
		return nil, ErrUnknown
	}
	if err != nil {
		return nil, getentError(database, err)
	}
	fields := strings.Split(line, ":")
	if len(fields) < minFields {
		return nil, getentError(database, errors.New("incomplete entry"))
	}
	return fields, nil
}

func getentError(database string, cause error) error {
	return fmt.Errorf("cannot be looked up (getent %s: %w); check the name service", database, cause)
}

// query returns the first line that a program prints.
func query(program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, args...).Output()
	if err != nil && ctx.Err() != nil {
		return "", fmt.Errorf("no response within %s", queryTimeout)
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line, err
}

// parseID parses a user or group id. The largest value is not an id: chown(2) reads it as "unchanged".
func parseID(text string) (int, bool) {
	id, err := strconv.ParseUint(text, 10, 32)
	return int(id), err == nil && id != math.MaxUint32
}

// parseIDs skips invalid ids.
func parseIDs(texts []string) (ids []int) {
	for _, text := range texts {
		if id, ok := parseID(text); ok {
			ids = append(ids, id)
		}
	}
	return ids
}

func isNumber(text string) bool { return strings.Trim(text, " \t+-0123456789") == "" }
