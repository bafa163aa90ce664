package config

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Schema describes the entries of one list of the configuration, for commands that take their settings as [Options].
// It comes from the entry's tags and from the file's reader, so a new setting is an option without further code.
type Schema struct {
	List string // the list's name in the file
	Noun string // one entry, as in "an outbox"

	entry    reflect.Type
	read     func(fileReader, ast.Node, string)
	reserved []string          // settings that identify the entry or need a directory, and so have their own syntax
	parents  map[string]string // the mappings of nested settings
}

// OutboxSchema describes outboxes and copied directories.
func OutboxSchema() Schema {
	return Schema{
		List:     "uploaders",
		Noun:     "an outbox",
		entry:    reflect.TypeFor[Uploader](),
		read:     fileReader.uploaders,
		reserved: []string{"copy", "needs_record", "send_existing", "after"},
		parents:  map[string]string{"keep": "after"},
	}
}

// SendSchema is [OutboxSchema] without the settings that need a copied directory.
func SendSchema() Schema {
	return OutboxSchema().without("an outbox", "copy_buffer", OptionTree, "send_last")
}

// CopySchema is [OutboxSchema] without the settings that contradict a copied directory.
func CopySchema() Schema { return OutboxSchema().without("a copied directory", "ordered", "keep") }

func (s Schema) without(noun string, names ...string) Schema {
	s.Noun = noun
	s.reserved = slices.Concat(s.reserved, names)
	return s
}

// InboxSchema describes inboxes.
func InboxSchema() Schema {
	return Schema{
		List:     "collectors",
		Noun:     "an inbox",
		entry:    reflect.TypeFor[Collector](),
		read:     fileReader.collectors,
		reserved: []string{"cluster"},
	}
}

// WebhookSchema describes the entries of notify.
func WebhookSchema() Schema {
	return Schema{
		List:     "notify",
		Noun:     "a webhook",
		entry:    reflect.TypeFor[Webhook](),
		read:     fileReader.notify,
		reserved: []string{"url", "url_file"},
	}
}

// ExpectSchema describes the entries of expect.
func ExpectSchema() Schema {
	return Schema{
		List:     "expect",
		Noun:     "an expectation",
		entry:    reflect.TypeFor[Expectation](),
		read:     fileReader.expect,
		reserved: []string{"cluster"},
	}
}

// simpleFields returns the fields of an entry that can be options.
func (s Schema) simpleFields(entry reflect.Value) []settingField {
	return slices.DeleteFunc(taggedFields(entry), func(f settingField) bool {
		return f.value.Kind() == reflect.Struct || f.isStated || slices.Contains(s.reserved, f.name)
	})
}

// Names returns the names of all options.
func (s Schema) Names() (names []string) {
	for _, f := range s.simpleFields(reflect.Zero(s.entry)) {
		names = append(names, f.name)
	}
	return names
}

// zero returns the zero value of an option's field, or nil for an unknown name.
func (s Schema) zero(name string) any {
	for _, f := range s.simpleFields(reflect.Zero(s.entry)) {
		if f.name == name {
			return f.value.Interface()
		}
	}
	return nil
}

// Settings converts options to YAML, in the order of the schema. An empty value stays empty.
func (s Schema) Settings(o Options) (all []edit.Setting) {
	for _, name := range s.Names() {
		if value, isNamed := o[name]; isNamed {
			all = append(all, edit.Setting{Name: join(s.parents[name], name), Value: s.yaml(name, value)})
		}
	}
	return all
}

// literal matches the booleans and integers that need no quotes.
var literal = regexp.MustCompile(`^(true|false|-?[0-9]+)$`)

func (s Schema) yaml(name, value string) string {
	if value == "" {
		return ""
	}
	switch s.zero(name).(type) {
	case bool, int:
		if literal.MatchString(value) {
			return value
		}
	case []string:
		items := strings.Split(value, listSeparator)
		for i, item := range items {
			items[i] = strconv.Quote(strings.TrimSpace(item))
		}
		return "[" + strings.Join(items, ", ") + "]"
	}
	return strconv.Quote(value)
}

// decode returns a Config whose only entry has the given options. It rejects unknown names and malformed values. Ranges,
// contradictions and nested settings depend on the whole entry, and are left to the caller.
func (s Schema) decode(o Options) (c Config, _ error) {
	for _, name := range o.names() {
		if s.zero(name) == nil {
			return c, s.unknown(name)
		}
	}
	var settings []string
	for _, one := range s.Settings(o) {
		if one.Value != "" && !strings.Contains(one.Name, ".") {
			settings = append(settings, one.String())
		}
	}
	r := newReader("")
	s.read(fileReader{reader: r, c: &c}, r.document([]byte("- { "+strings.Join(settings, ", ")+" }")), s.List)
	c.source.positions = r.positions
	c.Warnings = r.warnings
	return c, r.problems.first()
}

// Uploader returns an outbox that has only the given options. It omits malformed values, which [Schema.Check] reports.
func (o Options) Uploader() Uploader {
	c, _ := OutboxSchema().decode(o)
	if len(c.Uploaders) == 0 {
		return defaultUploader()
	}
	u := c.Uploaders[0]
	if u.ExcludeFrom != nil {
		u.ExcludeFrom.load() // loading the whole configuration reports an error
	}
	return u
}

// Check rejects unknown options and malformed values.
func (s Schema) Check(o Options) error {
	_, err := s.decode(o)
	return err
}

// first returns the first problem without its position, or nil.
func (ps Problems) first() error {
	if len(ps) == 0 {
		return nil
	}
	return errors.New(ps[0].ForOptions())
}

// optionsOf returns the simple settings of an entry that are not zero.
func (s Schema) optionsOf(entry reflect.Value) Options {
	o := Options{}
	for _, f := range s.simpleFields(entry) {
		if f.value.IsZero() {
			continue
		}
		o[f.name] = fmt.Sprint(f.value.Interface())
		switch v := f.value.Interface().(type) {
		case []string:
			o[f.name] = strings.Join(slices.Sorted(slices.Values(v)), listSeparator)
		case time.Duration:
			o[f.name] = message.Duration(v)
		}
	}
	return o
}

// IsOn reports whether a setting of the outbox is a switch that is on.
func (u Uploader) IsOn(name string) bool {
	return slices.ContainsFunc(settingsOf(&u), func(f settingField) bool {
		return f.name == name && f.value.Kind() == reflect.Bool && f.value.Bool()
	})
}

// Options returns the webhook's settings, without its URL.
func (w Webhook) Options() Options { return WebhookSchema().optionsOf(reflect.ValueOf(w)) }

// Options returns the expectation's settings, without its cluster.
func (e Expectation) Options() Options {
	if e.Name == e.Cluster {
		e.Name = ""
	}
	return ExpectSchema().optionsOf(reflect.ValueOf(e))
}
