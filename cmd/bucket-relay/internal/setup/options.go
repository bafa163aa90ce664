package setup

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
)

// Value is a parsed value of --send, --copy or --collect, in the form CLUSTER[=DIRECTORY][,OPTION]...
type Value struct {
	Cluster string
	Target  string // CLUSTER or CLUSTER=DIRECTORY
	// On and Off name the [config.InboxOptions], which a token can carry. Options has all other settings.
	On, Off []string
	Options config.Options
}

// ParseValue parses the value of a flag for an entry of the given schema.
func ParseValue(flag, text string, schema config.Schema) (Value, error) {
	v := Value{Target: text[:optionsStart(text, schema)]}
	v.Cluster, _, _ = strings.Cut(v.Target, "=")
	if v.Target == text {
		return v, nil
	}
	err := v.parseOptions(text[len(v.Target)+1:], schema)
	switch isUnknown := errors.Is(err, config.ErrUnknownOption); {
	case isUnknown && v.Target == v.Cluster:
		err = fmt.Errorf("%w\nFor several clusters, repeat %s", err, flag)
	case isUnknown:
		err = fmt.Errorf("%w\nIf the comma belongs to the directory's name, end the name with a slash", err)
	case err == nil && v.Cluster == "*":
		err = errors.New("an option needs the name of one cluster")
	case err == nil:
		return v, nil
	case v.Target == v.Cluster && strings.Contains(text, "=/"):
		err = fmt.Errorf("%w; put the options after the directory, as in CLUSTER=DIRECTORY,OPTION", err)
	}
	return v, fmt.Errorf("%s %q: %w", flag, text, err)
}

func (v *Value) parseOptions(text string, schema config.Schema) error {
	words, err := config.SplitOptions(text)
	if err != nil {
		return err
	}
	var others []string
	for _, word := range words {
		typed, value, _ := strings.Cut(word, "=")
		switch name, isOff := inboxOption(word, schema); {
		case name != "" && isOff:
			v.Off = append(v.Off, name)
		case name != "":
			v.On = append(v.On, name)
		case isInboxOption(typed, schema):
			return fmt.Errorf("%s takes no value", typed)
		case optionName(typed) == optionName(config.OptionExcludeFrom) && value != "":
			path, err := AbsolutePath(value) // the configuration would resolve it against its own directory
			if err != nil {
				return err
			}
			others = append(others, typed+"="+path)
		default:
			others = append(others, word)
		}
	}
	v.Options, err = schema.Parse(others)
	if err != nil {
		return err
	}
	for _, o := range config.InboxOptions() {
		setting, _, _ := strings.Cut(o.Setting, ": ")
		value, isNamed := v.Options[setting]
		if isNamed && slices.Contains(v.On, o.Name) {
			return fmt.Errorf("%s is given twice, with different values", setting)
		}
		if isNamed && value == "" { // the option may come from a token
			v.Off = append(v.Off, o.Name)
		}
	}
	return nil
}

// inboxOption returns the name of the [config.InboxOption] that a word spells in its short form or as a setting, or "".
func inboxOption(word string, schema config.Schema) (name string, isOff bool) {
	if schema.List != collectors {
		return "", false
	}
	for _, o := range config.InboxOptions() {
		switch optionName(word) {
		case o.Name, optionName(strings.Replace(o.Setting, ": ", "=", 1)):
			return o.Name, false
		case "no-" + o.Name, o.Name + "=false":
			return o.Name, true
		}
	}
	return "", false
}

func optionName(word string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimSpace(word)), "_", "-")
}

func isInboxOption(word string, schema config.Schema) bool {
	name, _ := inboxOption(word, schema)
	return name != ""
}

// optionsStart returns the position of the comma before the first option, or the length of the text. A comma belongs to
// the directory if that directory exists, or if a slash follows it that is not a part of an option's value.
func optionsStart(text string, schema config.Schema) int {
	first := strings.IndexAny(text+",", ",=")
	if first == len(text) || text[first] == ',' {
		return first
	}
	start := len(text)
	for i := first + 1 + existingPrefix(text[first+1:], schema); i < len(text); i++ {
		if os.IsPathSeparator(text[i]) {
			start = len(text)
		} else if text[i] == ',' {
			word, _, _ := strings.Cut(text[i+1:], ",")
			if start = min(start, i); schema.IsUnlikePath(word) {
				break
			}
		}
	}
	return start
}

// existingPrefix returns the length of the longest existing path with a comma at the start of a text. As in earlier
// releases, an inbox option at the end of such a path is still an option, except for worker, which they lack.
func existingPrefix(text string, schema config.Schema) int {
	for end := len(text); strings.Contains(text[:end], ","); end = strings.LastIndexAny(text[:end], `,/\`) {
		path, _ := ExpandDir(text[:end]) // the caller reports an invalid path
		last, _ := inboxOption(text[strings.LastIndexByte(text[:end], ',')+1:end], schema)
		if exists(path) && (last == "" || last == config.OptionWorker) {
			return end
		}
	}
	return 0
}

// ParseSendChanges splits the values of --send in 'invite' and 'sites set' into the targets, and the options that
// the centre chooses. A value that only restores defaults has no target, unless keepsAll is set.
func ParseSendChanges(values []string, keepsAll bool) (targets []string, options config.SendOptions, _ error) {
	for _, text := range values {
		v, err := ParseValue("--send", text, config.OutboxSchema())
		if err != nil {
			return nil, nil, err
		}
		if keepsAll || len(v.Options) == 0 || v.Options.HasValues() || v.Target != v.Cluster {
			targets = append(targets, v.Target)
		}
		if len(v.Options) == 0 {
			continue
		}
		if options == nil {
			options = config.SendOptions{}
		}
		options[v.Cluster], err = v.Options.Merged(options[v.Cluster])
		if err != nil {
			return nil, nil, fmt.Errorf("--send %s: %w", v.Cluster, err)
		}
	}
	if err := config.CheckSendOptions(options, false); err != nil {
		return nil, nil, fmt.Errorf("--send: %w", err)
	}
	return targets, options, nil
}

// ParseOptionChanges splits the values of --collect in 'sites set' into the clusters to add, the options to turn
// on, and the options to turn off. A value that only turns options off adds no cluster.
func ParseOptionChanges(values []string) (clusters []string, on, off config.OptionsByCluster, _ error) {
	for _, text := range values {
		v, err := ParseValue("--collect", text, config.InboxSchema())
		if err != nil {
			return nil, nil, nil, err
		}
		if len(v.Options) > 0 {
			return nil, nil, nil, fmt.Errorf("--collect %q: the centre can set only %s; give %s to 'bucket-relay join' or 'bucket-relay add' on that machine",
				text, strings.Join(config.InboxOptionNames(), ", "), strings.Join(v.Options.Words(), ","))
		}
		if len(v.Off) == 0 || len(v.On) > 0 {
			clusters = append(clusters, v.Target)
		}
		on = on.Edited(config.OptionsByCluster{v.Cluster: v.On}, nil)
		off = off.Edited(config.OptionsByCluster{v.Cluster: v.Off}, nil)
	}
	if err := config.CheckOptionChange(on, off); err != nil {
		return nil, nil, nil, fmt.Errorf("--collect: %w", err)
	}
	return clusters, on, off, nil
}

// LocalOptions has the options that go into this machine's configuration, for each kind of directory.
type LocalOptions struct{ Send, Copy, Collect SpoolOptions }

// SpoolOptions maps directories to their options. A key without a path stands for each directory of its cluster.
type SpoolOptions map[Spool]config.Options

func (o SpoolOptions) of(s Spool) config.Options {
	all := config.Options{}
	maps.Copy(all, o[Spool{Cluster: s.Cluster}])
	maps.Copy(all, o[s])
	return all
}

// optionSubdirectories is the one option that also decides about permissions and questions.
const optionSubdirectories = "subdirectories"

// Subdirectories reports whether a directory includes its subdirectories. Its option wins over the flag.
func (o SpoolOptions) Subdirectories(s Spool, flag bool) bool {
	if value, isNamed := o.of(s)[optionSubdirectories]; isNamed {
		return value == "true"
	}
	return flag || o.HasTree(s)
}

// HasTree reports whether the options give a directory the setting tree.
func (o SpoolOptions) HasTree(s Spool) bool { return o.of(s)[config.OptionTree] == "true" }

// Uploader returns the settings that the options give a new directory. flag is the value of --subdirectories.
func (o SpoolOptions) Uploader(s Spool, flag bool) config.Uploader {
	u := o.of(s).Uploader()
	u.Subdirectories = o.Subdirectories(s, flag)
	return u
}

// needsEntry reports whether the options make a directory differ from a managed directory.
func (o SpoolOptions) needsEntry(s Spool, subdirectories bool) bool {
	return o.of(s).HasValues() || o.Subdirectories(s, subdirectories) != subdirectories
}

// narrowed returns the addition for one directory.
func (a Addition) narrowed(all SpoolOptions, s Spool) Addition {
	a.options = all.of(s)
	if _, isNamed := a.options[optionSubdirectories]; isNamed || all.HasTree(s) {
		a.Subdirectories = new(all.Subdirectories(s, false))
		delete(a.options, optionSubdirectories)
	}
	return a
}

// withOptions returns the settings of a new entry with options, which replace the settings of the same names.
func withOptions(entry []edit.Setting, schema config.Schema, options config.Options) []edit.Setting {
	for _, s := range schema.Settings(options) {
		outer, inner, isNested := strings.Cut(s.Name, ".")
		i := slices.IndexFunc(entry, func(old edit.Setting) bool { return old.Name == outer })
		switch {
		case isNested && s.Value == "":
		case isNested && i >= 0:
			entry[i].Value = strings.TrimSuffix(entry[i].Value, " }") + ", " + inner + ": " + s.Value + " }"
		case isNested:
			entry = append(entry, setting(outer, "{ "+inner+": "+s.Value+" }"))
		case i >= 0:
			entry[i] = s
		default:
			entry = append(entry, s)
		}
	}
	return slices.DeleteFunc(entry, func(s edit.Setting) bool { return s.Value == "" })
}

// lastEntry is the index of an entry that has just been appended.
const lastEntry = -1

// setOptions applies options to an entry of the draft. subject names the entry in [Change.Edits].
func (c *Change) setOptions(schema config.Schema, index int, subject string, options config.Options) error {
	return c.update(schema.List, index, subject, schema.Settings(options))
}

// update changes the settings of an entry, and removes those with an empty value.
func (c *Change) update(list string, index int, subject string, settings []edit.Setting) error {
	for _, s := range settings {
		switch changed, err := c.draft.Update(list, index, s); {
		case err != nil:
			return err
		case changed && s.Value == "":
			c.Edits = append(c.Edits, Edit{Path: subject, Effect: s.Name + " removed"})
		case changed:
			c.Edits = append(c.Edits, Edit{Path: subject, Effect: s.String()})
		}
	}
	return nil
}

// Expires reports whether the options start to delete the old files of a directory's archive.
func (o SpoolOptions) Expires(s Spool) bool { return o.of(s)["keep"] != "" }

// KeepInvitedOptions gives the outboxes of a site that has opted out of management the options of its invitation, because
// the node will not take them from its token. The site's own options win.
func (p *Plan) KeepInvitedOptions() {
	if p.Management != OptedOut {
		return
	}
	for cluster, inToken := range p.rights().SendOptions {
		invited := config.Options(inToken).Central() // an invitation must not name a file of this machine
		delete(invited, config.OptionKeep)           // this site chooses its own archive
		ofCopies := maps.Clone(invited)
		delete(ofCopies, "ordered") // see UnorderedCopies
		p.Local.Send = p.Local.Send.withDefaults(cluster, invited)
		p.Local.Copy = p.Local.Copy.withDefaults(cluster, ofCopies)
	}
}

func (o SpoolOptions) withDefaults(cluster string, defaults config.Options) SpoolOptions {
	all := SpoolOptions{}
	key := Spool{Cluster: cluster}
	maps.Copy(all, o)
	all[key] = config.Options{}
	maps.Copy(all[key], defaults)
	maps.Copy(all[key], o[key])
	return all
}

// UnorderedCopies returns the copied directories for which the invitation asks for an order, which they cannot keep.
func (p Plan) UnorderedCopies() []Spool {
	return slices.DeleteFunc(slices.Clone(p.CopyDirs), func(s Spool) bool { return p.rights().SendOptions[s.Cluster]["ordered"] != "true" })
}

// CollectsSubdirectories reports whether an inbox accepts subdirectories.
func (p Plan) CollectsSubdirectories(s Spool) bool {
	hasResults := slices.Contains(p.InboxOptions()[s.Cluster], config.OptionResults)
	return hasResults || p.Local.Collect.Subdirectories(s, p.getsSubdirectories(p.Local.Collect, s))
}

// sendsTrees reports whether any outbox includes its subdirectories.
func (p Plan) sendsTrees() bool {
	return slices.ContainsFunc(p.Outboxes(), func(s Spool) bool { return p.Local.Send.Subdirectories(s, p.Subdirectories) })
}

// LeftOn returns the names of the switches that are on in a configuration although the options have no-NAME.
func (o LocalOptions) LeftOn(cfg config.Config) (names []string) {
	for _, u := range cfg.Uploaders {
		all := o.Send
		if u.Copy != "" {
			all = o.Copy
		}
		for s, options := range all {
			for name, value := range options {
				if value == "" && u.IsOn(name) && s.selects(u) {
					names = append(names, name)
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// selects reports whether a key of [SpoolOptions] stands for an outbox or a copied directory.
func (s Spool) selects(u config.Uploader) bool {
	if s.Path != "" {
		return isPath(u.Dir(), s.Path)
	}
	return slices.Contains(u.Nexthop.Clusters(), fsm.ClusterName(s.Cluster))
}
