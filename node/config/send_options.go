package config

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// SendOptions maps a cluster to the [Options] that the centre has chosen for a site's outbox.
type SendOptions = fsm.SendOptions

// centralSettings are the settings of an outbox that the centre can choose. None may name a path or a command.
var centralSettings = []string{"ordered", "rate", "send_window"}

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
	return c.Uploaders[0], checkAlone(c.Uploaders[0])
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
