package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Remedies that several checks share.
const (
	remedyIdent = "use 1-100 letters, digits, '.', '_', ':' or '-', starting with a letter or digit"
	remedyLevel = "use debug, info, warn or error"
)

// check validates the settings, individually and against each other. It inspects directories but
// changes nothing, apart from the temporary file of checkArchives.
func (c Config) check() Problems {
	ps := &Problems{}
	c.checkNode(ps)
	c.checkNetwork(ps)
	for i := range c.Uploaders {
		c.checkUploader(ps, i)
	}
	for i := range c.Collectors {
		c.checkCollector(ps, i)
	}
	c.checkWindows(ps)
	c.checkListeners(ps)
	c.checkSecurity(ps)
	c.checkManaged(ps)
	c.checkTests(ps)
	c.checkExpect(ps)
	c.checkDirectories(ps)
	c.checkArchives(ps)
	return *ps
}

// FindWarnings returns findings that are unusual but may be intended. The result can change over
// time, for example when a certificate expires.
func (c Config) FindWarnings() Problems {
	ps := &Problems{}
	if len(c.Uploaders) == 0 && len(c.Collectors) == 0 && c.Managed.BaseDir == "" {
		remedy := message.Format("add an outbox or inbox with %s", message.Run("add"))
		if c.File == "" {
			remedy = message.Of("list them in a configuration file, and start the node with --config")
		}
		ps.Add(Position{file: c.File}, remedy, "no outboxes or inboxes are configured")
	}
	c.pathWarnings(ps)
	c.networkWarnings(ps)
	c.tokenWarnings(ps)
	c.managedWarnings(ps)
	c.certificateWarnings(ps)
	c.webhookWarnings(ps)
	c.ruleWarnings(ps)
	c.patternWarnings(ps)
	c.sendWindowWarnings(ps)
	c.expectWarnings(ps)
	*ps = append(*ps, c.source.warnings...)
	return ps.Sorted(c.File)
}

// positions maps the path of each setting, such as "uploaders[0].spool", to its position.
type positions map[string]Position

// given reports whether a setting is present, even with an invalid value.
func (p positions) given(path string) bool {
	_, ok := p[path]
	return ok
}

// At returns the position of the first of the paths that is present, or else the file as a whole.
func (c Config) At(path ...string) Position {
	for _, p := range path {
		if at, ok := c.source.positions[p]; ok {
			return at
		}
	}
	return Position{file: c.File}
}

// checker validates the settings of one YAML mapping.
type checker struct {
	c    Config
	ps   *Problems
	path string // path of the mapping, such as "uploaders[0]"; empty for the top level
}

func (c Config) checker(ps *Problems, path string) checker { return checker{c, ps, path} }

func (k checker) given(key string) bool { return k.c.source.positions.given(join(k.path, key)) }

// problem records a problem with a setting, or with the mapping if key is empty.
func (k checker) problem(key, remedy, format string, args ...any) {
	k.ps.add(k.c.At(join(k.path, key), k.path), remedy, format, args...)
}

// contradiction is like problem for a setting that excludes another setting of the same entry.
func (k checker) contradiction(key, other, remedy, format string, args ...any) {
	k.problem(key, remedy, format, args...)
	k.ps.rewordForOptions(fmt.Sprintf("%s; give only one of the two, and remove an earlier setting with no-%s or no-%s", fmt.Sprintf(format, args...), key, other))
}

// missing records that a required setting is absent. It does nothing if the setting is present,
// because an invalid value has already been reported.
func (k checker) missing(key, remedy string) {
	if !k.given(key) {
		k.problem("", remedy, "%s is missing", key)
	}
}

// identifier records a problem if value is not a valid identifier.
func (k checker) identifier(key, value string) {
	if fsm.CheckIdent(value) != nil {
		k.problem(key, remedyIdent, "%s %s is not a valid name", key, quote(value))
	}
}

// oneOf records a problem if value is not one of the options.
func (k checker) oneOf(key, value string, options ...string) {
	if !slices.Contains(options, value) {
		n := len(options) - 1
		k.problem(key, "use "+strings.Join(options[:n], ", ")+" or "+options[n], "%s: unknown value %s", key, quote(value))
	}
}

// inRange records a problem if value is out of range.
func (k checker) inRange(key string, value, low, high int) {
	if value < low || value > high {
		k.problem(key, fmt.Sprintf("use a number from %d to %d", low, high), "%s %d is out of range", key, value)
	}
}
