package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Remedies that several checks give.
const (
	remedyIdent = "write 1-100 letters, digits, '.', '_', ':' or '-', beginning with a letter or digit"
	remedyLevel = "write debug, info, warn or error"
)

// check is everything that can be judged from the values, each on its own and
// one against another. It looks at directories and changes nothing.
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
	c.checkListeners(ps)
	c.checkSecurity(ps)
	c.checkTests(ps)
	c.checkDirectories(ps)
	c.checkArchives(ps)
	return *ps
}

// FindWarnings looks for what is odd but may be meant. Some of it comes with time, as a certificate ends.
func (c Config) FindWarnings() Problems {
	ps := &Problems{}
	if len(c.Uploaders) == 0 && len(c.Collectors) == 0 {
		ps.add(position{file: c.File}, "write uploaders: or collectors:", "nothing to do: there are no uploaders and no collectors")
	}
	c.pathWarnings(ps)
	c.networkWarnings(ps)
	c.tokenWarnings(ps)
	c.certificateWarnings(ps)
	c.ruleWarnings(ps)
	return ps.sorted(c.File)
}

// places are where values were given, by their paths ("uploaders[0].spool").
type places map[string]position

// given reports whether there is a value at a path, be it a wrong one.
func (p places) given(path string) bool {
	_, ok := p[path]
	return ok
}

// at is where a value was given: its own place, else that of what it is part
// of, else the file as a whole.
func (c Config) at(path ...string) position {
	for _, p := range path {
		if at, ok := c.source.places[p]; ok {
			return at
		}
	}
	return position{file: c.File}
}

// checker judges the values of one mapping of a configuration.
type checker struct {
	c    Config
	ps   *Problems
	path string // of the mapping: "uploaders[0]"; empty for the whole file
}

func (c Config) checker(ps *Problems, path string) checker { return checker{c, ps, path} }

func (k checker) given(key string) bool { return k.c.source.places.given(join(k.path, key)) }

// problem notes that something is wrong with the value of a key, or, for an empty one,
// with the mapping.
func (k checker) problem(key, remedy, format string, args ...any) {
	k.ps.add(k.c.at(join(k.path, key), k.path), remedy, format, args...)
}

// missing notes that a value is needed and was not given. A wrong one has its problem already.
func (k checker) missing(key, remedy string) {
	if !k.given(key) {
		k.problem("", remedy, "%s is missing", key)
	}
}

// legal notes a name that is none.
func (k checker) legal(key, value string) {
	if fsm.CheckIdent(value) != nil {
		k.problem(key, remedyIdent, "%s %s is no legal name", key, quote(value))
	}
}

// oneOf notes a value that is not among those a key can have.
func (k checker) oneOf(key, value string, options ...string) {
	if !slices.Contains(options, value) {
		n := len(options) - 1
		k.problem(key, "write "+strings.Join(options[:n], ", ")+" or "+options[n], "%s %s is unknown", key, quote(value))
	}
}

// within notes a number that is out of range.
func (k checker) within(key string, value, low, high int) {
	if value < low || value > high {
		k.problem(key, fmt.Sprintf("write a number from %d to %d", low, high), "%s is %d", key, value)
	}
}
