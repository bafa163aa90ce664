package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The names of the inbox options.
const (
	OptionReplace   = "replace"   // a new file replaces an unread file of the same name
	OptionBySender  = "by-sender" // each sender has a directory
	OptionProcessed = "processed" // a sender retains a file until it is processed
	OptionWorker    = "worker"    // senders also move unfinished files to other workers
	OptionResults   = "results"   // a job fails if the name of its result is taken
)

// OptionsByCluster maps a cluster to the names of the options of its inbox.
type OptionsByCluster = fsm.InboxOptions

// InboxOption is a setting of an inbox that the centre can choose for a site, as in --collect prices,replace.
type InboxOption struct {
	Name    string // the word in the flag and in the token
	Setting string // the line of a collector's entry that has the same effect
	Off     string // the value of that setting without the option, or "" to remove the setting
	apply   func(*Collector)
}

// IsDefaultWithEach reports whether an inbox that `bucket-relay each` serves has the option unless its entry states Off.
func (o InboxOption) IsDefaultWithEach() bool {
	return o.Name == OptionProcessed || o.Name == OptionWorker
}

// InboxOptions returns all options. An option must not name a path or a command.
func InboxOptions() []InboxOption {
	return []InboxOption{
		{Name: OptionReplace, Setting: "on_conflict: replace", apply: func(c *Collector) { c.OnConflict = "replace" }},
		{Name: OptionBySender, Setting: "by_sender: true", Off: "false", apply: func(c *Collector) { c.BySender = true }},
		{
			Name:    OptionProcessed,
			Setting: "acknowledge: processed",
			Off:     "published",
			apply:   func(c *Collector) { c.Acknowledge = AcknowledgeProcessed },
		},
		{
			Name:    OptionWorker,
			Setting: "worker: true",
			Off:     "false",
			apply: func(c *Collector) {
				c.Worker = true
				c.Acknowledge = AcknowledgeProcessed
			},
		},
		{
			Name:    OptionResults,
			Setting: "results: true",
			apply: func(c *Collector) {
				c.Results = true
				c.Subdirectories = true
			},
		},
	}
}

// InboxOptionNames returns the names of all options.
func InboxOptionNames() (names []string) {
	for _, option := range InboxOptions() {
		names = append(names, option.Name)
	}
	return names
}

// UnknownOption returns the first name that is not an option of this version. found is false if there is none.
func UnknownOption(names []string) (name string, found bool) {
	for _, name := range names {
		if !slices.Contains(InboxOptionNames(), name) {
			return name, true
		}
	}
	return "", false
}

// CheckInboxOptions rejects an unknown option, and options that contradict each other.
func CheckInboxOptions(options fsm.InboxOptions) error {
	for _, cluster := range options.Clusters() {
		names := options[cluster]
		if name, found := UnknownOption(names); found {
			return fmt.Errorf("%.100q is not an option of an inbox (the options are %s)", name, strings.Join(InboxOptionNames(), ", "))
		}
		if option := RetainOption(names); option != "" && slices.Contains(names, OptionReplace) {
			return fmt.Errorf("the inbox for %.100s cannot have both %s and replace, because a file that is replaced before it is read would count as processed", cluster, option)
		}
		for _, other := range names {
			if reason := againstResults[other]; reason != "" && slices.Contains(names, OptionResults) {
				return fmt.Errorf("the inbox for %.100s cannot have both %s and results, because %s", cluster, other, reason)
			}
		}
	}
	return nil
}

// CheckOptionChange is like [CheckInboxOptions] for a change that turns some options on and others off.
func CheckOptionChange(on, off fsm.InboxOptions) error {
	for _, cluster := range off.Clusters() {
		for _, name := range off[cluster] {
			if err := CheckInboxOptions(fsm.InboxOptions{cluster: {name}}); err != nil {
				return err
			}
			if slices.Contains(on[cluster], name) {
				return fmt.Errorf("the change has both %s and no-%[1]s for %.100s", name, cluster)
			}
		}
	}
	return cmp.Or(CheckInboxOptions(on), CheckTurnedOff(on, off))
}

// InvitationVersion returns the format of an invitation with the given scopes and options. The strict format
// marks an option whose protection the operator relies on, such as processed or results.
func InvitationVersion(scopes []string, options fsm.InboxOptions) string {
	if slices.Contains(scopes, fsm.ScopeWork) {
		return keyring.InvitationVersionWork
	}
	for _, names := range options {
		if RetainOption(names) != "" || slices.Contains(names, OptionResults) {
			return keyring.InvitationVersionStrict
		}
	}
	return keyring.InvitationVersion
}

// withOptions returns the collector with the named options.
func (c Collector) withOptions(names []string) Collector {
	for _, option := range InboxOptions() {
		if slices.Contains(names, option.Name) {
			option.apply(&c)
		}
	}
	return c
}

// options returns the names of the options that the collector's settings amount to, without the implied ones.
func (c Collector) options() []string {
	return withoutImplied(slices.DeleteFunc(InboxOptionNames(), func(name string) bool { return c.withOptions([]string{name}) != c }))
}

// SendOptions maps a cluster to the [Options] that the centre has chosen for a site's outbox.
type SendOptions = fsm.SendOptions

// OptionKeep gives a site's outbox an archive in the data directory, and says how long files stay there. The centre
// never expires an archive that the site has chosen, because that directory may hold other files.
const OptionKeep = "keep"

// centralSettings are the settings of an outbox that the centre can choose. None may name a path or a command.
var centralSettings = []string{"ordered", "rate", "send_window", OptionKeep}

// Central returns the options that the centre can choose.
func (o Options) Central() Options {
	central := maps.Clone(o)
	maps.DeleteFunc(central, func(name, _ string) bool { return !slices.Contains(centralSettings, name) })
	return central
}

// CheckSendOptions rejects the settings that the centre cannot choose, and invalid values. subdirectories says that
// the site's outboxes include subdirectories.
func CheckSendOptions(all SendOptions, subdirectories bool) error {
	if all.Bytes() > fsm.MaxSendOptionBytes {
		return fmt.Errorf("the options of a site's outboxes exceed %d bytes", fsm.MaxSendOptionBytes)
	}
	for _, cluster := range all.Clusters() {
		if fsm.CheckIdent(cluster) != nil {
			return fmt.Errorf("an option needs the name of one cluster instead of %s", quote(cluster))
		}
		u, err := centralOutbox(all[cluster])
		if err != nil {
			return fmt.Errorf("the outbox for %s: %w", cluster, err)
		}
		if u.Ordered && subdirectories {
			return fmt.Errorf("the outbox for %s cannot be ordered and include subdirectories; turn one of them off", cluster)
		}
	}
	return nil
}

// centralOutbox returns a default outbox with the centre's settings.
func centralOutbox(o Options) (Uploader, error) {
	for _, name := range o.names() {
		if !slices.Contains(centralSettings, name) {
			return Uploader{}, fmt.Errorf("the centre can set only %s; set %s at the site, with %s",
				strings.Join(centralSettings, ", "), quote(name), message.Run("add").Mention())
		}
		if !isPrintable(o[name]) {
			return Uploader{}, fmt.Errorf("the value of %s has a control character", name)
		}
	}
	c, err := OutboxSchema().decode(o)
	if err != nil {
		return Uploader{}, err
	}
	u := c.Uploaders[0]
	if keep := o[OptionKeep]; keep != "" { // decode leaves nested settings to its caller
		u.Keep, err = parseDuration(keep)
		if err != nil || u.Keep < minKeep {
			return Uploader{}, fmt.Errorf("keep needs a time of at least 1h, such as 30d, instead of %s", quote(keep))
		}
	}
	return u, checkAlone(u)
}

// checkAlone validates the settings of an outbox that may lack its directory and rules.
func checkAlone(u Uploader) error {
	var ps Problems
	required := positions{"uploaders[0].spool": {}, "uploaders[0].nexthop": {}}
	Config{Uploaders: []Uploader{u}, source: source{positions: required}}.checkUploader(&ps, 0)
	return ps.first()
}

// settingOf returns the field of an outbox that has a setting.
func settingOf(u *Uploader, name string) reflect.Value {
	all := settingsOf(u)
	return all[slices.IndexFunc(all, func(f settingField) bool { return f.name == name })].value
}

// resetSendOptions takes the settings of an earlier token out of the outboxes.
func (c *Config) resetSendOptions() {
	for i, u := range c.Uploaders {
		for _, name := range c.source.central[u.Spool] {
			settingOf(&c.Uploaders[i], name).SetZero()
		}
		c.Uploaders[i].HasCentralWindow = false
		if slices.Contains(c.source.central[u.Spool], OptionKeep) {
			c.Uploaders[i].Archive = ""
			c.Uploaders[i].HasDefaultArchive = false
			c.Uploaders[i] = c.withDefaultArchive(c.Uploaders[i], fmt.Sprintf("uploaders[%d]", i))
		}
	}
	c.source.central = map[string][]string{}
}

// applySendOptions gives the outboxes the settings of the token, and records the clusters for which the file wins.
func (c *derivation) applySendOptions() {
	for _, cluster := range SendOptions(c.token.SendOptions).Clusters() {
		options := Options(c.token.SendOptions[cluster])
		wanted, err := centralOutbox(options)
		if err != nil {
			c.rejectSendOptions(cluster, err, message.Format("upgrade bucket-relay at the site, or change the options with %s", message.Run("sites set").Mention()))
			continue
		}
		if wanted.Ordered && c.isOnWindows() && c.movesFilesTo(fsm.ClusterName(cluster)) {
			turnOff := message.RunOnMember("sites set", message.Site(c.token.Holder)).With("--send", message.Word(cluster+",no-ordered"))
			c.rejectSendOptions(cluster, errors.New(FeatureOrdered.reason()), message.Format("run %s", turnOff))
			continue
		}
		for i, u := range c.Uploaders {
			if !c.sendsTo(u, fsm.ClusterName(cluster)) {
				continue
			}
			for _, name := range options.names() {
				isInForce := c.applySendOption(i, name, settingOf(&wanted, name))
				if !isInForce && !slices.Contains(c.Overridden, cluster) {
					c.Overridden = append(c.Overridden, cluster)
				}
			}
		}
	}
}

// movesFilesTo reports whether a cluster has an outbox that is not a copied directory.
func (c *derivation) movesFilesTo(cluster fsm.ClusterName) bool {
	return slices.ContainsFunc(c.Uploaders, func(u Uploader) bool { return u.Copy == "" && c.sendsTo(u, cluster) })
}

// sendsTo reports whether an outbox serves a cluster.
func (c *derivation) sendsTo(u Uploader, cluster fsm.ClusterName) bool {
	if named := u.Nexthop.Clusters(); len(named) > 0 {
		return slices.Contains(named, cluster)
	}
	return u.Spool == filepath.Join(c.Managed.BaseDir, OutDir, string(cluster)) // an expression names no cluster
}

// applySendOption sets one setting of an outbox, unless the file names or contradicts it. It reports whether the outbox
// has the value.
func (c *derivation) applySendOption(i int, name string, value reflect.Value) bool {
	u := c.Uploaders[i]
	own := settingOf(&u, name)
	if c.fixesSendOption(i, name) {
		return reflect.DeepEqual(own.Interface(), value.Interface())
	}
	own.Set(value)
	if name == OptionKeep {
		u = c.archivingInDataDir(u)
	}
	if startsToExpire := expiresUnsent(u) && !expiresUnsent(c.Uploaders[i]); startsToExpire || checkAlone(u) != nil {
		return false
	}
	u.HasCentralWindow = u.HasCentralWindow || name == "send_window"
	c.Uploaders[i] = u
	c.source.central[u.Spool] = append(c.source.central[u.Spool], name)
	return true
}

// expiresUnsent reports whether a file can become a dead letter while it waits for a send window.
func expiresUnsent(u Uploader) bool {
	windows, err := sendwindow.Parse(u.SendWindow...)
	return err == nil && u.MaxAge != 0 && u.MaxAge <= windows.LongestGap(cronEpoch)
}

// rejectSendOptions reports settings that this version or this machine does not understand, such as a new time zone.
// A managed outbox stays closed, so that its files wait instead of leaving without a setting that the operator relies on.
func (c *derivation) rejectSendOptions(cluster string, cause error, remedy message.Text) {
	c.Uploaders = slices.DeleteFunc(c.Uploaders, func(u Uploader) bool { return u.Managed && c.sendsTo(u, fsm.ClusterName(cluster)) })
	var ps Problems
	ps.Add(c.At("managed"), remedy, "cannot apply the centre's options to the outbox for cluster %s: %v", cluster, cause)
	c.Unmet = append(c.Unmet, Unmet{Scope: keyring.ScopeSend + cluster, Problem: ps[0]})
}

// A site's own entry wins over the centre. The site therefore reports which options its file fixes, and a member
// warns the operator when a change would not take effect.

// OptionSubdirectories is the name under which [FixedOptions] has the setting subdirectories.
const OptionSubdirectories = "subdirectories"

// severalValues is the value of an option on which the entries of one cluster disagree. It equals no chosen value.
const severalValues = "several"

// FixedOptions maps a scope, such as collect:work, to the options that no token can change, with their values. An
// option that is off has an empty value, and a rate is a number of bytes per second.
//
// An entry for an inbox fixes all its options. A report may have five options for a scope, so it omits
// one disabled option.
type FixedOptions map[string]map[string]string

// lookup returns the value of an option, and whether the option is fixed.
func (f FixedOptions) lookup(scope, name string) (value string, isFixed bool) {
	value, isFixed = f[scope][name]
	_, hasInboxEntry := f[scope][OptionWorker]
	return value, isFixed || hasInboxEntry
}

// omitOneOption removes the option results if it is off, or else by-sender, which results excludes.
func (f FixedOptions) omitOneOption() {
	for _, options := range f {
		for _, name := range []string{OptionResults, OptionBySender} {
			if options[name] == switchValue(false) {
				delete(options, name)
				break
			}
		}
	}
}

func (f FixedOptions) add(scope, name, value string) {
	if f[scope] == nil {
		f[scope] = map[string]string{}
	}
	if earlier, exists := f[scope][name]; exists && earlier != value {
		value = severalValues
	}
	f[scope][name] = value
}

// FixedOptions returns the options that the file of a site fixes. The result is not nil.
func (c Config) FixedOptions() FixedOptions {
	fixed := FixedOptions{}
	for _, col := range c.ListedCollectors() {
		scope := keyring.ScopeCollect + string(col.Cluster)
		for _, name := range InboxOptionNames() {
			fixed.add(scope, name, switchValue(col.withOptions([]string{name}) == col))
		}
		fixed.add(scope, OptionSubdirectories, switchValue(col.Subdirectories))
	}
	for _, col := range c.Collectors {
		if col.Managed && (c.Managed.Subdirectories || c.Managed.InboxSubdirectories) {
			fixed.add(keyring.ScopeCollect+string(col.Cluster), OptionSubdirectories, switchValue(true))
		}
	}
	for i, u := range c.Uploaders {
		for _, cluster := range u.Nexthop.Clusters() {
			for name, value := range c.fixedSendOptions(i) {
				fixed.add(keyring.ScopeSend+string(cluster), name, value)
			}
		}
	}
	fixed.omitOneOption()
	return fixed
}

// fixedSendOptions returns the options that the file fixes for the outbox with an index.
func (c Config) fixedSendOptions(i int) Options {
	u := c.Uploaders[i]
	fixed := Options{}
	if !u.Managed || c.Managed.Subdirectories {
		fixed[OptionSubdirectories] = switchValue(u.Subdirectories)
	}
	ordered := u
	ordered.Ordered = true
	values := sendValues(u)
	for _, name := range centralSettings {
		isContradicted := name == "ordered" && !u.Managed && checkAlone(ordered) != nil
		if isContradicted || c.fixesSendOption(i, name) {
			fixed[name] = values[name]
		}
	}
	return fixed
}

// fixesSendOption reports whether the file decides a setting of the outbox with an index.
func (c Config) fixesSendOption(i int, name string) bool {
	u := c.Uploaders[i]
	hasOwnValue := !settingOf(&u, name).IsZero() && !slices.Contains(c.source.central[u.Spool], name)
	isNamed := hasOwnValue || c.source.positions.given(fmt.Sprintf("uploaders[%d].%s", i, name))
	if name == OptionKeep {
		isNamed = u.Copy != "" || u.ListedArchive() != "" || c.source.positions.given(fmt.Sprintf("uploaders[%d].after", i))
	}
	servesOthers := len(u.Nexthop.Clusters()) > 1
	return isNamed || servesOthers || c.Managed.Off
}

// sendValues spells the settings of an outbox so that equal values have equal texts.
func sendValues(u Uploader) Options {
	values := OutboxSchema().optionsOf(reflect.ValueOf(u))
	if u.Rate != 0 {
		values["rate"] = strconv.FormatInt(u.Rate, 10)
	}
	return values
}

func switchValue(isOn bool) string {
	if isOn {
		return "true"
	}
	return ""
}

// OptionChange has the options that the centre changes for a site. Send must have passed [CheckSendOptions].
type OptionChange struct {
	Send           SendOptions
	On, Off        OptionsByCluster
	Subdirectories *bool
}

// of returns the values that the change gives to the options of a scope.
func (o OptionChange) of(scope string) Options {
	wanted := Options{}
	if o.Subdirectories != nil {
		wanted[OptionSubdirectories] = switchValue(*o.Subdirectories)
	}
	if cluster, isSend := strings.CutPrefix(scope, keyring.ScopeSend); isSend {
		u, _ := centralOutbox(o.Send[cluster])
		for name := range o.Send[cluster] {
			wanted[name] = sendValues(u)[name]
		}
		return wanted
	}
	cluster := strings.TrimPrefix(scope, keyring.ScopeCollect)
	for _, name := range o.On[cluster] {
		wanted[name] = switchValue(true)
	}
	for _, name := range o.Off[cluster] {
		wanted[name] = switchValue(false)
	}
	return wanted
}

// Overriding returns the sorted names of the options that keep another value than the change gives them, by scope. It
// omits the scopes that a grant does not allow.
func (f FixedOptions) Overriding(change OptionChange, grant fsm.Grant) (names map[string][]string) {
	for scope := range f {
		kept := change.of(scope)
		maps.DeleteFunc(kept, func(name, wanted string) bool {
			value, isFixed := f.lookup(scope, name)
			return !isFixed || value == wanted
		})
		if len(kept) == 0 || !grant.Allows(scope) {
			continue
		}
		if names == nil {
			names = map[string][]string{}
		}
		names[scope] = kept.names()
	}
	return names
}
