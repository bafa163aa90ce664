package sftp

import (
	"errors"
	"path"
	"strings"
)

// DefaultTempName is the pattern for temporary names if Config.TempName is empty.
const DefaultTempName = ".{name}.{id}.part"

const (
	// idDigits is the number of hexadecimal digits that replace {id}.
	idDigits = 32
	// maxDefaultNameBytes limits {name} in DefaultTempName, so that the result is short enough for any server.
	maxDefaultNameBytes = 100
)

// tempName is a valid pattern for temporary names. See Config.TempName.
type tempName string

func parseTempName(pattern string) (tempName, error) {
	dir, base := path.Split(pattern)
	switch rest := strings.NewReplacer("{name}", "", "{id}", "").Replace(base); {
	case pattern == "":
		return DefaultTempName, nil
	case strings.ContainsAny(dir+rest, "{}"):
		return "", errors.New("--temp-name supports only the placeholders {name} and {id}, and only after the last slash")
	case rest == base:
		return "", errors.New("--temp-name must contain {name} or {id}, as in '{name}.{id}.tmp'")
	case path.IsAbs(pattern):
		return "", errors.New("--temp-name must be relative to the directory in --to, as in '../tmp/{name}.{id}'")
	case path.Clean(pattern) == "{name}":
		return "", errors.New("--temp-name must differ from the final name; to write under the final name, use --in-place")
	}
	return tempName(path.Clean(pattern)), nil
}

// expand returns the temporary name for a file. Both names are relative to the destination directory.
func (t tempName) expand(name, id string) string {
	dir, base := path.Split(name)
	if t.hasDir() {
		dir = ""
	}
	if t == DefaultTempName {
		base = strings.ToValidUTF8(base[:min(len(base), maxDefaultNameBytes)], "")
	}
	return dir + strings.NewReplacer("{name}", base, "{id}", id).Replace(string(t))
}

// fixed returns a temporary name that belongs to no file. A later use of the name removes a leftover.
func (t tempName) fixed(name string) string { return t.expand(name, strings.Repeat("0", idDigits)) }

// hasDir reports whether all parts are in one directory. Otherwise a part is beside its final name.
func (t tempName) hasDir() bool { return strings.Contains(string(t), "/") }

// hasID reports whether two files with the same name get different temporary names.
func (t tempName) hasID() bool { return strings.Contains(string(t), "{id}") }
