package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// instance is a configured service of the template for each or fetch.
type instance struct {
	unit, options string   // the unit's name, and the file with its arguments
	inbox, out    string   // either may be empty
	otherPaths    []string // the other absolute paths in the arguments
}

// readInstances returns the instances beside a configuration. It skips options that are unreadable or that another
// user can edit.
func readInstances(configFile string) (all []instance) {
	for _, dir := range connectorDirs(configFile) {
		entries, _ := os.ReadDir(dir) // only the package creates it
		for _, e := range entries {
			command := filepath.Base(dir)
			options := filepath.Join(dir, e.Name(), "options")
			if text, err := safepath.ReadFile(options); err == nil && IsTrustedFile(options) {
				i := parseInstance(command, string(text))
				i.unit = "bucket-relay-" + command + "@" + e.Name()
				i.options = options
				all = append(all, i)
			}
		}
	}
	return all
}

// parseInstance finds the paths in the options of each or fetch.
func parseInstance(command, options string) (i instance) {
	previous, isOwn := "", true // the arguments after "--" belong to the command that each runs
	for _, word := range arguments(options) {
		if flag, value, ok := strings.Cut(word, "="); ok && strings.HasPrefix(flag, "-") {
			previous = flag
			word = value
		}
		switch {
		case word == "--":
			isOwn = false
		case !filepath.IsAbs(word):
		case isOwn && previous == "--out":
			i.out = filepath.Clean(word)
		case isOwn && command == "each" && isDir(word):
			i.inbox = filepath.Clean(word)
		default:
			i.otherPaths = append(i.otherPaths, word)
		}
		previous = word
	}
	return i
}

// PathsInOptions returns the absolute paths among the arguments in the options file of a unit of each or fetch.
func PathsInOptions(options string) []string {
	i := parseInstance("", options) // without a command, the inbox is one of the other paths
	if i.out == "" {
		return i.otherPaths
	}
	return append(i.otherPaths, i.out)
}

func isDir(path string) bool {
	info, err := safepath.Stat(path)
	return err == nil && info.IsDir()
}

// arguments returns the words of ARGS in an environment file. systemd removes one level of quotes when it reads the
// file, and another when it splits the value.
func arguments(options string) []string {
	const assignment = "\nARGS="
	options = "\n" + strings.ReplaceAll(options, "\\\n", "")
	start := strings.LastIndex(options, assignment)
	if start < 0 {
		return nil
	}
	value := options[start+len(assignment):]
	if words := splitWords(value); len(words) > 0 && (value[0] == '"' || value[0] == '\'') {
		return splitWords(words[0])
	}
	value, _, _ = strings.Cut(value, "\n")
	return splitWords(value)
}

// splitWords splits a text at white space that is neither quoted nor escaped.
func splitWords(text string) (words []string) {
	var word []rune
	quote := rune(0)
	isEscaped := false
	for _, r := range text + " " {
		switch {
		case isEscaped:
			word = append(word, r)
			isEscaped = false
		case r == '\\':
			isEscaped = true
		case r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote = r
		case quote != 0 || !strings.ContainsRune(" \t\r\n", r):
			word = append(word, r)
		case len(word) > 0:
			words = append(words, string(word))
			word = nil
		}
	}
	return words
}

// handedDirs returns the directories that a new user takes over from the node, each and fetch.
func (c *Change) handedDirs() []sharing {
	all := append(sharingsOf(c.Next, nil), c.closed...) // Withdraw reduces the new user's access to a closed outbox
	for _, i := range readInstances(c.Config.File) {
		for _, s := range []sharing{{dir: i.inbox, isInbox: true, subdirectories: true}, {dir: i.out, subdirectories: true}} {
			_, on := mount.Nearest(s.dir) // the permissions of a share are set on its server
			if _, err := LocalDir(s.dir); err == nil && isDir(s.dir) && on.IsLocal() {
				all = append(all, s)
			}
		}
	}
	return all
}

// AffectedInstances describes the services of each and fetch that the change would cut off, with the remedy.
func (c *Change) AffectedInstances() (all []string) {
	has := func(paths []string, dir string) bool {
		resolved, _ := ResolveDir(dir) // an unusable path is compared as it is
		return dir != "" && slices.ContainsFunc(paths, func(path string) bool { return path == dir || isPath(path, resolved) })
	}
	for _, i := range readInstances(c.Config.File) {
		for _, dir := range []string{i.inbox, i.out} {
			if has(spoolPaths(c.Config), dir) && !has(spoolPaths(c.Next), dir) {
				all = append(all, fmt.Sprintf("The service %s uses %s, which the node will close. Disable that service, or change the path in %s and restart it.",
					i.unit, dir, i.options))
			}
		}
		for _, path := range i.otherPaths {
			if c.NewOwner != nil && perm.OwnerOf(path).UID == c.Owner.UID && !isBelow(path, filepath.Dir(i.options)) {
				all = append(all, fmt.Sprintf("The service %s will run as %s, but uses %s, which belongs to %s. Make sure that %[2]s can use it.",
					i.unit, c.NewOwner.Name, path, c.Owner.Name))
			}
		}
	}
	return all
}

// ArgumentsInOptions returns the non-empty arguments in the options file of a unit of each or fetch.
func ArgumentsInOptions(options string) []string { return arguments(options) }
