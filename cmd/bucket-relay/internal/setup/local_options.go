package setup

import (
	"maps"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
)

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
	return p.Local.Collect.Subdirectories(s, p.Subdirectories) || slices.Contains(p.InboxOptions()[s.Cluster], config.OptionResults)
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
