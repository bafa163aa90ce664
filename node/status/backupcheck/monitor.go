package backupcheck

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const fileVersion = 1

// file is the content of backup.json.
type file struct {
	Version int `json:"version"`
	httpapi.Backup
}

// Encode returns the content of backup.json for a member whose latest backup is b.
func Encode(b httpapi.Backup) ([]byte, error) { return json.Marshal(file{fileVersion, b}) }

// Config configures a Monitor. All fields but ConfigFile are required.
type Config struct {
	Name       string // of the node
	ConfigFile string // a node without one cannot be backed up, and gets no advice
	DataDir    string
	Backlog    *datadir.Backlog
	View       func() (fsm.View, error) // fails on a node that is no member
	Keys       func() *keyring.Ring     // returns nil without a network key
	Logger     *slog.Logger
}

// Monitor compares a member's state with its latest backup. Safe for concurrent use.
type Monitor struct {
	cfg  Config
	file *datadir.File

	mu      sync.Mutex // guards the fields below; never held during I/O
	latest  httpapi.Backup
	index   uint64            // of the view that digests describes
	digests map[string]string // nil before the first comparison
}

// Open reads the description of the latest backup. A file that cannot be read counts as no backup.
func Open(cfg Config) *Monitor {
	path := filepath.Join(cfg.DataDir, datadir.BackupFile)
	m := &Monitor{cfg: cfg, file: datadir.NewFile(path)}
	if err := m.load(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Logger.Warn("cannot use the record of the latest backup; the next backup replaces it", "path", path, "err", err)
	}
	return m
}

func (m *Monitor) load(path string) error {
	var saved file
	if err := datadir.ReadJSON(path, fileVersion, &saved); err != nil {
		return err
	}
	if saved.Digests == nil {
		return errors.New("the digests are missing")
	}
	if _, hasKeys := saved.Digests[kindKeys]; !hasKeys { // the first start after a restore
		return m.record(saved.Backup)
	}
	m.latest = saved.Backup
	return nil
}

// record makes b the latest backup. It owns b.Digests, which must not be nil.
func (m *Monitor) record(b httpapi.Backup) error {
	if _, hasKeys := b.Digests[kindKeys]; !hasKeys {
		b.Digests[kindKeys] = digestOfKeys(m.cfg.Keys())
	}
	raw, err := Encode(b)
	if err != nil {
		return err
	}
	if err := m.cfg.Backlog.Write(m.file, raw); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latest = b
	return nil
}

// Handlers returns the handler that records a backup.
func (m *Monitor) Handlers() admin.Handlers {
	return admin.Handlers{"PUT /v1/backup": admin.OnParsed(m.cfg.View, admin.Body, m.serveRecord)}
}

func (m *Monitor) serveRecord(view fsm.View, w http.ResponseWriter, r *admin.Request, b httpapi.Backup) error {
	if b.NetworkID != view.NetworkID || b.Saved.IsZero() || b.Digests == nil {
		return httpapi.Problemf(httpapi.ErrInvalid, "want the time and the digests of a backup of the network %s", view.NetworkID)
	}
	if err := m.record(b); err != nil {
		return fmt.Errorf("record the backup: %w", err)
	}
	r.ChangeLog().Info("backup saved", "index", b.Index)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// Issues returns advice if the node is its network's only member, and a restore would lose changes. It does not block.
func (m *Monitor) Issues() []health.Issue {
	view, err := m.cfg.View()
	if isOnlyMember := err == nil && len(view.Nodes) == 1; !isOnlyMember || m.cfg.ConfigFile == "" {
		return nil
	}
	changed, saved := m.compare(view, digestOfKeys(m.cfg.Keys()))
	if len(changed) == 0 {
		return nil
	}
	reason := message.Format("%s is the only member, and knows of no backup", message.Member(m.cfg.Name))
	if !saved.IsZero() {
		reason = message.Format("%s is the only member, and its %s have changed since its last backup at %s",
			message.Member(m.cfg.Name), enumerate(changed), saved.UTC().Format(time.RFC3339))
	}
	save := message.Run("backup save", message.Choice("FILE")).AsRoot()
	remedy := message.Format("run %s, and keep that file on another machine", save)
	return []health.Issue{
		health.Subject{Kind: health.KindNode, Name: m.cfg.Name}.Issue("backup", spool.Waiting(spool.CodeBackup, reason, remedy)),
	}
}

// compare returns the kinds of state that differ from the latest backup, and its time. Without a backup of this network,
// it returns the kinds that are not empty, and a zero time.
func (m *Monitor) compare(view fsm.View, keys string) (changed []string, saved time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	latest := m.latest
	if latest.NetworkID != view.NetworkID {
		latest = httpapi.Backup{}
	}
	if view.Applied < latest.Index { // raft is still replaying its log
		return nil, latest.Saved
	}
	if m.digests == nil || m.index != view.Applied {
		m.digests = digestsOf(view)
		m.index = view.Applied
	}
	m.digests[kindKeys] = keys
	return slices.DeleteFunc(slices.Clone(kinds), func(kind string) bool { return m.digests[kind] == latest.Digests[kind] }), latest.Saved
}

// enumerate joins one or more words as in "a, b and c".
func enumerate(words []string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " and " + words[last]
}
