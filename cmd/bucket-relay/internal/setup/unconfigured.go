package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// This file lets init configure a member that has so far run with the flags of start alone.

// State describes the node in a data directory.
type State struct {
	Dir       string
	Name      string
	NetworkID string // empty until the node has a network
	// Key is the id of the newest network key with which a member has last run. It is empty for other nodes.
	Key string

	isKeyUnknown bool // the evidence for Key is unreadable
}

// ReadState returns what a data directory shows. A member has no copy of its network key there, but that network key
// has signed the token for local commands.
func ReadState(dir string) State {
	id, _ := datadir.ReadIdentity(filepath.Join(dir, datadir.IdentityFile)) // the node reports an unreadable identity
	s := State{Dir: dir, Name: id.Name, NetworkID: id.NetworkID}
	raw, err := safepath.ReadFile(filepath.Join(dir, datadir.TokenFile))
	if errors.Is(err, fs.ErrNotExist) {
		return s
	}
	_, token, err := keyring.FromToken(strings.TrimSpace(string(raw)))
	if err != nil {
		s.isKeyUnknown = true
		return s
	}
	s.Key = token.Key.String()
	return s
}

// IsMember reports whether a member with a network key has run in the directory.
func (s State) IsMember() bool { return s.Name != "" && s.Key != "" }

// isKeylessMember reports whether a member without a network key has run in the directory.
func (s State) isKeylessMember() bool {
	return s.Key == "" && !s.isKeyUnknown && exists(filepath.Join(s.Dir, datadir.RaftDir))
}

// FindUnconfigured returns the member that start has run without a configuration, in a default data directory of the
// caller or of the user behind sudo. user is that user if the directory is theirs. The State is zero if there is none.
func FindUnconfigured() (_ State, user *userdb.User) {
	for _, dir := range []string{os.Getenv("BUCKET_RELAY_DATA_DIR"), config.DefaultDataDir(os.Getenv, os.Geteuid())} {
		if s := ReadState(dir); filepath.IsAbs(dir) && s.IsMember() && !HasSettings(DefaultConfig(false)) {
			return s, nil
		}
	}
	user = userdb.Operator()
	if user == nil || os.Geteuid() != 0 || HasSettings(filepath.Join(user.Home, ".config", "bucket-relay", "relay.yaml")) {
		return State{}, nil
	}
	if s := ReadState(Plan{Owner: user}.ProcessDataDir(Result{})); s.IsMember() {
		return s, user
	}
	return State{}, nil
}

// HasSettings reports whether a configuration file exists, and is not only the comments that the package installs.
func HasSettings(configFile string) bool {
	return config.Exists(configFile) && !Plan{ConfigFile: configFile}.LacksSettings()
}

// State returns what the plan's data directory holds now.
func (p Plan) State() State { return ReadState(p.plannedDataDir()) }

// HasKeyOf reports whether the plan has the network key with which a member has last run.
func (p Plan) HasKeyOf(s State) bool {
	ring, err := keyring.ParseRing(p.Keys)
	return err == nil && ring.Has(s.Key)
}

// holdsKeys reports whether the text of a key file has all network keys of the plan.
func (p Plan) holdsKeys(text string) bool {
	planned, plannedErr := keyring.ParseRing(p.Keys)
	held, heldErr := keyring.ParseRing(text)
	return plannedErr == nil && heldErr == nil && len(planned.Without(held)) == 0
}

// hasKeysInPlace reports whether the node's key file already has the network keys of the plan.
func (p Plan) hasKeysInPlace() bool {
	path, _ := p.secret()
	text, err := readRegular(path)
	return err == nil && p.holdsKeys(text)
}

// DerivedAdvertise returns the host that start would advertise with the plan's seeds, or "". A repeated run gets the
// configured host, so its result does not depend on DNS.
func (p Plan) DerivedAdvertise() string {
	if cfg, err := load(p.ConfigFile); err == nil && cfg.Advertise != "" && p.Existing == Refuse {
		return cfg.Advertise
	}
	http, raft, gossip := p.memberListeners()
	return config.DerivedAdvertise(config.Overrides{
		Name:   &p.Name,
		HTTP:   &http,
		Raft:   &raft,
		Gossip: &gossip,
		Join:   new(strings.Join(p.Seeds, ",")),
	})
}

// takeOverState gives the node's user the state that start has left as root or as another user. systemd would do
// that only for the default data directory, and only if the directory itself has another owner.
func (p Plan) takeOverState(in *installer) error {
	s := p.State()
	if p.Owner == nil || !s.IsMember() || !p.LacksSettings() {
		return nil
	}
	from := perm.OwnerOf(filepath.Join(s.Dir, datadir.TokenFile)) // each start replaces the file
	if from.UID == p.Owner.UID {
		return nil
	}
	paths := []string{s.Dir}
	for _, spool := range slices.Concat(p.InUse()) {
		paths = append(paths, filepath.Join(spool.Path, ".relay"))
	}
	for _, path := range paths {
		h := perm.Handover{Path: path, From: from, To: p.Owner, Group: path == s.Dir, NoFollow: path != s.Dir, PlainOnly: true}
		if err := in.handOver(h, false); err != nil {
			return fmt.Errorf("give %s to the user %s: %w", path, p.Owner.Name, err)
		}
	}
	return nil
}
