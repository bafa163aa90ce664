package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// nodeState lists the entries that a [Reset] sets aside. They describe a node or its network. The other entries describe
// the machine's directories, or hold files. The identity is last, so a new identity never stands beside old state.
var nodeState = []string{
	RaftDir, TableFile, ClientFile, CollectorsFile, LedgersFile, InboxesFile, HistoryDir, PermitFile,
	SitesFile, AddressesFile, AbsentFile, BackupFile, RestoreFile, ServersFile, RevokedFile,
	FormerCollectorsFile, ListedCollectorsFile, NodeNamesFile,
	"notified.json", // of package notify
	IdentityFile,
}

// Reset is the content of the [ResetFile]: a request of init or join that the next start creates a new node.
//
// The command writes the request before the configuration. The request names that configuration, so it has no effect
// if the command was interrupted or the operator has restored the previous files.
type Reset struct {
	// Name is the name of the new node.
	Name string `json:"name"`
	// NetworkKey is the id of a network key of the new node. It is set only if the network changes.
	NetworkKey string `json:"network_key,omitempty"`
	// FormsNetwork gives the new node the [PermitFile]. A previous node that still runs would remove that file.
	FormsNetwork bool `json:"forms_network,omitempty"`
	// PreviousID is the id of the previous node, or empty if the directory has no readable identity.
	PreviousID string `json:"previous_id,omitempty"`
	// Dir is the name of the directory in [PreviousDir] that gets the previous node's state. It is empty if the
	// data directory has no state of another node.
	Dir string `json:"dir,omitempty"`
	// Inherited has the ids of the outboxes and ledgers that must get new ids.
	Inherited []string `json:"inherited,omitempty"`
}

// ReadReset returns the request in a data directory, or the zero value if there is none.
func ReadReset(dir string) (Reset, error) {
	path := filepath.Join(dir, ResetFile)
	raw, err := safepath.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Reset{}, nil
	}
	if err != nil {
		return Reset{}, err
	}
	var r Reset
	err = json.Unmarshal(raw, &r)
	hasValidDir := r.Dir == "" || filepath.IsLocal(r.Dir)
	if err != nil || r.Name == "" || !hasValidDir {
		return Reset{}, fmt.Errorf("%s is damaged; repeat the command that has configured this node, with --force", path)
	}
	return r, nil
}

// Encode returns the content of the [ResetFile].
func (r Reset) Encode() []byte {
	raw, _ := json.MarshalIndent(r, "", "  ") // cannot fail for these field types
	return append(raw, '\n')
}

// IsFor reports whether the request applies to a node with this name and these ids of network keys.
func (r Reset) IsFor(name string, networkKeys []string) bool {
	hasKey := r.NetworkKey == "" || slices.Contains(networkKeys, r.NetworkKey)
	return r.Name != "" && strings.EqualFold(r.Name, name) && hasKey
}

// Destination returns the path of the directory that gets the previous node's state.
func (r Reset) Destination(dir string) string { return filepath.Join(dir, PreviousDir, r.Dir) }

// Apply carries out the request in a locked data directory, and deletes no state. It removes the request last, so the
// next start continues after a crash or an error.
//
// Apply only discards the request if the directory has received another node since, for example from a backup.
func (r Reset) Apply(dir string) (isApplied bool, err error) {
	id, _ := ReadIdentity(filepath.Join(dir, IdentityFile)) // a damaged identity is set aside too
	isApplied = id.NodeID == "" || r.PreviousID == id.NodeID
	if isApplied {
		if err := r.prepareNewNode(dir); err != nil {
			return false, fmt.Errorf("move the state of the previous node to %s: %w", r.Destination(dir), err)
		}
	}
	if err := safepath.Remove(filepath.Join(dir, ResetFile)); err != nil {
		return false, err
	}
	return isApplied, safepath.SyncDir(dir)
}

func (r Reset) prepareNewNode(dir string) error {
	inherited, err := OpenInherited(dir)
	if err != nil {
		return err
	}
	err = inherited.Change(func(ids map[string]bool) {
		for _, id := range r.Inherited {
			ids[id] = true
		}
	})
	if err != nil || r.Dir == "" {
		return err
	}
	if err := moveNodeState(dir, r.Destination(dir)); err != nil || !r.FormsNetwork {
		return err
	}
	return WriteFile(filepath.Join(dir, PermitFile), nil)
}

func moveNodeState(dir, destination string) error {
	names := presentNodeState(dir)
	if len(names) == 0 {
		return nil
	}
	if err := safepath.MkdirAll(destination, 0o700); err != nil {
		return err
	}
	if err := errors.Join(safepath.SyncDir(filepath.Dir(destination)), safepath.SyncDir(dir)); err != nil {
		return err
	}
	for _, name := range names {
		if err := safepath.Rename(filepath.Join(dir, name), filepath.Join(destination, name)); err != nil {
			return err
		}
	}
	return errors.Join(safepath.SyncDir(destination), safepath.SyncDir(dir))
}

// HasNodeState reports whether a node has left state in a data directory. The [PermitFile] does not count.
func HasNodeState(dir string) bool {
	return slices.ContainsFunc(presentNodeState(dir), func(name string) bool { return name != PermitFile })
}

func presentNodeState(dir string) []string {
	return slices.DeleteFunc(slices.Clone(nodeState), func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return err != nil
	})
}

// OpenInherited opens the [InheritedFile].
func OpenInherited(dir string) (*Index[bool], error) {
	ids, err := OpenIndex[bool](filepath.Join(dir, InheritedFile), "ids")
	if err != nil {
		return nil, fmt.Errorf("%w; remove the file if this node has opened all its outboxes and inboxes before", err)
	}
	return ids, nil
}

// NameFile is the path in an outbox or inbox of a file with the name of the node that last opened it. The file shows
// whose directory it was after the data directory and the configuration are gone.
const NameFile = ".relay/node-name"

// ReadNameFile returns the name in the [NameFile] of an outbox or inbox, or "" if it is unknown.
func ReadNameFile(path string) string {
	file := filepath.Join(path, NameFile)
	if info, err := os.Lstat(file); err != nil || !info.Mode().IsRegular() || info.Size() > sector {
		return ""
	}
	raw, _ := safepath.ReadFile(file)
	return strings.TrimSpace(string(raw))
}
