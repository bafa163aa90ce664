package config

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// InForce returns the effective configuration after a reload. Reloadable settings come from the
// newly loaded configuration (next), and all others keep their values from the current one
// (running).
func InForce(running, next Config) Config {
	c := next
	kept := settingsOf(&running)
	for i, s := range settingsOf(&c) {
		if !s.reloadable {
			s.value.Set(kept[i].value)
		}
	}
	// A reload can change the following settings only in some cases.
	if !running.hasCredentials() {
		c.Insecure = running.Insecure
	}
	if (c.Security.Keys == nil) != (running.Security.Keys == nil) {
		c.Security.Keys = running.Security.Keys
	}
	if (c.Security.Token == "") != (running.Security.Token == "") {
		c.Security.Token = running.Security.Token
	}
	if running.Kind() != KindStatic || next.Kind() != KindStatic {
		c.Table = running.Table
	}
	return c
}

// Differences lists the settings that differ between two configurations, by their names in the file
// and in a fixed order. Outboxes and inboxes are matched by path, so their order does not matter.
func Differences(before, after Config) (all []message.Text) {
	if !reflect.DeepEqual(before.Network, after.Network) {
		before.Table = after.Table // a table change is part of the network change
	}
	for _, name := range changedSettings(before, after) {
		all = append(all, message.Of(name))
	}
	return append(all, SpoolDifferences(before, after)...)
}

// SpoolDifferences is the part of [Differences] that concerns outboxes and inboxes.
func SpoolDifferences(before, after Config) []message.Text {
	return slices.Concat(
		spoolDifferences("outbox", message.OutboxDir, before.Uploaders, after.Uploaders, Uploader.Dir),
		spoolDifferences("inbox", message.InboxDir, before.Collectors, after.Collectors, func(c Collector) string { return c.Spool }))
}

// SameButRules reports whether two outboxes differ only in nexthop and filter. A reload
// applies those at once. Any other change closes the outbox and opens it again.
func (u Uploader) SameButRules(v Uploader) bool {
	if patternText(u.Ignore) != patternText(v.Ignore) || patternText(u.FinalNames) != patternText(v.FinalNames) {
		return false
	}
	if u.ExcludeFrom.content() != v.ExcludeFrom.content() {
		return false
	}
	u.ExcludeFrom = v.ExcludeFrom
	u.Nexthop = v.Nexthop
	u.Filter = v.Filter
	u.FinalNames = v.FinalNames
	u.Ignore = v.Ignore
	return reflect.DeepEqual(u, v)
}

// settingField is a field with the tag "setting". See [Config].
type settingField struct {
	name       string
	reloadable bool
	isStated   bool // the field only distinguishes a stated default from a missing setting, whose value is in another field
	value      reflect.Value
}

// settingsOf returns the settings of a struct in the order of its fields. Their values refer to the struct.
func settingsOf[T Config | Uploader | Collector](of *T) []settingField {
	return taggedFields(reflect.ValueOf(of).Elem())
}

func taggedFields(v reflect.Value) (all []settingField) {
	for field, value := range v.Fields() {
		name, option, _ := strings.Cut(field.Tag.Get("setting"), ",")
		switch {
		case option == "inline":
			all = append(all, taggedFields(value)...)
		case field.IsExported() && name != "-":
			all = append(all, settingField{
				name:       cmp.Or(name, field.Name),
				reloadable: option == "reload",
				isStated:   option == "stated",
				value:      value,
			})
		}
	}
	return all
}

// content returns the part of a setting's value that an operator can change, for reflect.DeepEqual.
func (s settingField) content() any {
	switch v := s.value.Interface().(type) {
	case *regexp.Regexp:
		return patternText(v)
	case *ExcludeFile:
		return v.content()
	case routing.Rules:
		return v.String()
	case *keyring.Ring:
		return fmt.Sprint(v)
	case fsm.Table:
		return v.Clusters
	case HTTPS:
		if v.Certificate == nil {
			return nil
		}
		return v.Certificate.Certificate
	default:
		return v
	}
}

func changedSettings[T Config | Uploader | Collector](before, after T) (names []string) {
	now := settingsOf(&after)
	for i, s := range settingsOf(&before) {
		if !reflect.DeepEqual(s.content(), now[i].content()) {
			names = append(names, s.name)
		}
	}
	return slices.Compact(names)
}

// patternText returns the source text of e, or nil if e is nil.
func patternText(e *regexp.Regexp) any {
	if e == nil {
		return nil
	}
	return e.String()
}

// spoolDifferences lists removed, changed and new outboxes or inboxes, matched by path.
func spoolDifferences[T Uploader | Collector](
	kind string, dir func(string) message.Subject, before, after []T, pathOf func(T) string,
) (all []message.Text) {
	find := func(in []T, one T) int {
		return slices.IndexFunc(in, func(other T) bool { return pathOf(other) == pathOf(one) })
	}
	for _, one := range before {
		i := find(after, one)
		if i < 0 {
			all = append(all, message.Format("%s %s was removed", kind, dir(pathOf(one))))
		} else if names := changedSettings(one, after[i]); len(names) > 0 {
			all = append(all, message.Format("%s %s: %s", kind, dir(pathOf(one)), strings.Join(names, ", ")))
		}
	}
	for _, one := range after {
		if find(before, one) < 0 {
			all = append(all, message.Format("%s %s was added", kind, dir(pathOf(one))))
		}
	}
	return all
}
