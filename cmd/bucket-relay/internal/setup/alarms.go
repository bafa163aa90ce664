package setup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// Alarms has entries of the settings notify and expect.
type Alarms struct {
	Notify []Alarm `json:"notify,omitempty"`
	Expect []Alarm `json:"expect,omitempty"`
}

// Alarm is one webhook or expectation.
type Alarm struct {
	Subject string         `json:"subject"` // a webhook's secret URL, or an expectation's cluster
	Options config.Options `json:"options,omitempty"`
}

// Name returns the name of an expectation.
func (a Alarm) Name() string { return cmp.Or(a.Options["name"], a.Subject) }

// ParseAlarm parses SUBJECT[,OPTION]... The error does not quote the subject.
func ParseAlarm(text string, schema config.Schema) (a Alarm, _ error) {
	subject, options, hasOptions := strings.Cut(text, ",")
	a.Subject = subject
	if !hasOptions {
		return a, nil
	}
	words, err := config.SplitOptions(options)
	if err != nil {
		return a, err
	}
	a.Options, err = schema.Parse(words)
	return a, err
}

// AlarmsOf returns the alarms of a configuration. They have the URLs from files, and no paths.
func AlarmsOf(c config.Config) (all Alarms) {
	for _, w := range c.Notify {
		all.Notify = append(all.Notify, Alarm{string(w.URL), w.Options()})
	}
	for _, e := range c.Expect {
		all.Expect = append(all.Expect, Alarm{e.Cluster, e.Options()})
	}
	return all
}

// IsZero reports whether there are no alarms.
func (all Alarms) IsZero() bool { return len(all.Notify)+len(all.Expect) == 0 }

// check rejects the options that this version does not understand.
func (all Alarms) check() (err error) {
	for _, a := range all.Notify {
		err = cmp.Or(err, config.WebhookSchema().Check(a.Options))
	}
	for _, a := range all.Expect {
		err = cmp.Or(err, config.ExpectSchema().Check(a.Options))
	}
	return err
}

func (all Alarms) write(y *document) {
	list := func(schema config.Schema, subject string, alarms []Alarm) {
		for i, a := range alarms {
			y.entry(schema.List, i, withOptions([]edit.Setting{setting(subject, scalar(a.Subject))}, schema, a.Options))
		}
	}
	list(config.WebhookSchema(), "url", all.Notify)
	list(config.ExpectSchema(), "cluster", all.Expect)
}

// addAlarms adds webhooks and expectations, or changes their options.
func (c *Change) addAlarms(all Alarms) error {
	for _, a := range all.Notify {
		if err := c.addWebhook(a); err != nil {
			return err
		}
	}
	names := map[string]bool{}
	for _, a := range all.Expect {
		name := a.Name()
		if names[name] {
			return fmt.Errorf("two expectations have the name %q; give each its own with name=NAME", name)
		}
		names[name] = true
		if err := c.addExpectation(name, a); err != nil {
			return err
		}
	}
	return nil
}

// WebhookIndex returns the position of the webhook with a URL after the change, or -1.
func (c *Change) WebhookIndex(url string) int {
	return slices.IndexFunc(c.Next.Notify, func(w config.Webhook) bool { return string(w.URL) == url })
}

func (c *Change) expectationIndex(name string) int {
	return slices.IndexFunc(c.Next.Expect, func(e config.Expectation) bool { return e.Name == name })
}

func (c *Change) addWebhook(a Alarm) error {
	schema := config.WebhookSchema()
	index := c.WebhookIndex(a.Subject)
	if index < 0 {
		if info, err := safepath.Stat(c.file); err == nil && perm.IsSupported && info.Mode()&0o004 != 0 {
			return fmt.Errorf("a webhook's URL is a secret, and all users can read %s; first give that file mode 0640 and the node's group", c.file)
		}
		index = len(c.Next.Notify)
		c.recordEntry(config.WebhookName(index), nil)
		if err := c.draft.Append(schema.List, setting("url", scalar(a.Subject))); err != nil {
			return err
		}
	}
	if err := c.setOptions(schema, index, config.WebhookName(index), a.Options); err != nil {
		return err
	}
	return c.validate()
}

func (c *Change) addExpectation(name string, a Alarm) error {
	schema := config.ExpectSchema()
	index := c.expectationIndex(name)
	if index < 0 {
		c.recordEntry("expect "+name, nil)
		if err := c.draft.Append(schema.List, setting("cluster", scalar(a.Subject))); err != nil {
			return err
		}
		index = lastEntry
	} else if cluster := c.Next.Expect[index].Cluster; cluster != a.Subject {
		return fmt.Errorf("the expectation %s is for the cluster %s; choose another name with name=NAME", name, cluster)
	} else if a.Options["name"] == "" && a.selectsOtherFiles(c.Next.Expect[index]) {
		return fmt.Errorf("the expectation %s is for other files; add name=NEW to keep both, or name=%[1]s to change it", name)
	}
	options := config.Options{}
	if a.Options["window"] != "" || a.Options["every"] != "" { // one schedule replaces the other
		options = config.Options{"window": "", "every": ""}
	}
	maps.Copy(options, a.Options)
	if err := c.setOptions(schema, index, "expect "+name, options); err != nil {
		return err
	}
	return c.validate()
}

// selectsOtherFiles reports whether the alarm would replace the names or the senders that an expectation selects.
func (a Alarm) selectsOtherFiles(old config.Expectation) bool {
	return slices.ContainsFunc([]string{"match", "from"}, func(name string) bool {
		return a.Options[name] != "" && !a.Options.HasSameValue(name, old.Options())
	})
}

// CloseWebhook makes the change also remove a webhook, given by its URL or by its position before the change.
func (c *Change) CloseWebhook(which string) error {
	for i, w := range c.Config.Notify {
		if !slices.Contains([]string{string(w.URL), strconv.Itoa(i), config.WebhookName(i)}, which) {
			continue
		}
		index := c.WebhookIndex(string(w.URL))
		if index < 0 { // it was named twice
			return nil
		}
		if err := c.draft.Remove(config.WebhookSchema().List, index); err != nil {
			return err
		}
		c.Edits = append(c.Edits, Edit{Path: config.WebhookName(i), Effect: "entry removed; it posted to " + w.Host()}) // its lines have the URL
		return c.validate()
	}
	if len(c.Config.Notify) == 0 {
		return errors.New(c.Config.File + " has no webhooks")
	}
	return fmt.Errorf("%s has no such webhook; give its URL, or a position from 0 to %d", c.Config.File, len(c.Config.Notify)-1)
}

// CloseExpectation makes the change also remove the expectation with a name.
func (c *Change) CloseExpectation(name string) error {
	index := c.expectationIndex(name)
	if index < 0 {
		var names []string
		for _, e := range c.Next.Expect {
			names = append(names, e.Name)
		}
		return fmt.Errorf("%q is not an expectation in %s, which has %s", name, c.Config.File, cmp.Or(strings.Join(names, ", "), "none"))
	}
	if err := c.remove(config.ExpectSchema().List, index, "expect "+name); err != nil {
		return err
	}
	return c.validate()
}
