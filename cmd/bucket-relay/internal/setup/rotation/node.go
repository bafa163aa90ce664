package rotation

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// Node is the node on this machine, with its key file.
type Node struct {
	// State is the state at Open, or after Apply.
	State

	installed setup.Installed
	client    *httpapi.Client // nil if the node does not respond
	original  []byte          // the content of the key file at Open
}

// State is the input of a plan.
type State struct {
	Path       string // of the key file, as configured
	File       keyring.File
	Running    []string // the ids of the network keys in effect, newest first; nil if the node does not respond
	IsStatic   bool     // the node knows no members and no tokens
	Members    httpapi.Members
	Dependents httpapi.KeyDependents // of the network keys in effect but the newest
}

// Open reads the key file of a node, and queries the node if it runs. The caller must call [Node.Close].
func Open(ctx context.Context, installed setup.Installed) (*Node, error) {
	cfg := installed.Config
	switch {
	case installed.IsSite():
		return nil, errors.New("this node is a site, which has a token instead of the network key; run the command on each member")
	case cfg.Security.KeyFile == "":
		return nil, fmt.Errorf("%s does not set network.key_file\n%s\nTo secure a network that has no network key, see %s", cfg.File, EnvironmentHint(), cli.Suggest("key", "--help"))
	}
	n := &Node{installed: installed, State: State{Path: cfg.Security.KeyFile, IsStatic: cfg.Kind() == config.KindStatic}}
	var err error
	n.original, err = safepath.ReadFile(n.Path)
	if err != nil {
		return nil, err
	}
	n.File, err = Parse(n.Path, n.original)
	if err != nil {
		return nil, err
	}
	n.client, _, err = launch.Connect(ctx, installed)
	if errors.Is(err, httpapi.ErrNoNode) || errors.Is(err, fs.ErrNotExist) { // a node that never ran has no token for commands
		return n, nil
	} else if err != nil {
		return nil, err
	}
	if err := n.query(ctx); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// EnvironmentHint advises the operator of a node whose configuration file does not name its key file.
func EnvironmentHint() string {
	return "If the node gets its key file from --key-file or the environment, set BUCKET_RELAY_KEY_FILE and --config for this command too, " +
		"or change that file at its source and run " + cli.Suggest("reload")
}

// Parse parses the content of a key file, in any encoding that a node accepts. name is for the error.
func Parse(name string, content []byte) (keyring.File, error) {
	f, err := keyring.ParseFile(string(spool.DecodeBOM(content)))
	if err != nil {
		return f, fmt.Errorf("%s: %w", name, err)
	}
	return f, nil
}

// Close releases the connection to the node.
func (n *Node) Close() {
	if n.client != nil {
		n.client.Close()
	}
}

// query reads the node's network keys, and what depends on them.
func (n *Node) query(ctx context.Context) error {
	status, err := n.client.Status(ctx)
	if err != nil {
		return err
	}
	n.Running = status.Keys
	if len(n.Running) == 0 {
		return errors.New("the running node reports no network key, because it has started without one; restart it first")
	}
	if n.IsStatic {
		return nil
	}
	n.Members, err = n.client.Members(ctx)
	if err != nil {
		return err
	}
	n.Dependents, err = n.client.KeyDependents(ctx)
	if errors.Is(err, httpapi.ErrNotInNetwork) { // the node may need the new network key to join
		n.Dependents.TokensError = "this node has not joined its network yet"
		return nil
	}
	return err
}

// CheckWritable returns an error if a plan changes a key file that systemd, Docker or Kubernetes provides.
func (n *Node) CheckWritable(p Plan) error {
	if p.changesFile && config.IsProvidedSecret(n.Path) {
		return n.readOnly(p)
	}
	return nil
}

func (n *Node) readOnly(p Plan) error {
	change := "add the new network key to the secret"
	if len(p.Removed) > 0 {
		change = "remove " + strings.Join(p.Removed, ", ") + " from the secret, so that only the newest network key remains"
	}
	return fmt.Errorf("%s is a read-only secret, so nothing was changed; at its source, %s, and run %s when the node sees the new content",
		n.Path, change, cli.Suggest("reload"))
}

// Apply makes a planned change, and returns the result of the reload. After an error the key file has its previous
// content, unless the error says otherwise.
func (n *Node) Apply(ctx context.Context, p Plan) (done httpapi.Reloaded, err error) {
	ctx = context.WithoutCancel(ctx) // an interrupt must not separate the write from the reload
	if p.changesFile {
		err := perm.Rewrite(n.Path, []byte(p.file.Secret()))
		if errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EBUSY) { // a file that is a mount point cannot be replaced
			return done, n.readOnly(p)
		} else if err != nil {
			return done, fmt.Errorf("cannot replace the key file: %w", err)
		}
	}
	if n.client != nil { // even for an empty plan, because the status may still report an earlier content
		if done, err = n.reload(ctx, p); err != nil {
			return done, n.undo(ctx, p, err)
		}
	}
	n.File = p.file
	return done, nil
}

// reload returns an error unless the node then has the planned network keys.
func (n *Node) reload(ctx context.Context, p Plan) (httpapi.Reloaded, error) {
	done, err := n.client.ReloadWith(ctx, p.request)
	if problem, ok := errors.AsType[*httpapi.Problem](err); ok && len(problem.Mistakes) > 0 {
		return done, fmt.Errorf("the node rejects its configuration:\n%s", strings.Join(problem.Mistakes, "\n"))
	} else if err != nil {
		return done, fmt.Errorf("the node has not confirmed the reload: %w", err)
	}
	if done.Cancelled {
		return done, fmt.Errorf("the node reports that the old network key is still in use; see %s", cli.Suggest("key", "status"))
	}
	if err := n.query(ctx); err != nil {
		return done, fmt.Errorf("the node has not confirmed the change: %w", err)
	}
	isMissing := func(id string) bool { return !slices.Contains(n.Running, id) }
	hasRemoved := slices.ContainsFunc(p.Removed, func(id string) bool { return !isMissing(id) })
	if hasRemoved || slices.ContainsFunc(p.file.Ring().Names(), isMissing) {
		return done, fmt.Errorf("the node does not read its network keys from %s\n%s", n.Path, EnvironmentHint())
	}
	return done, nil
}

// undo restores the key file, and reloads the node, which may have applied the change without confirming it.
func (n *Node) undo(ctx context.Context, p Plan, cause error) error {
	if !p.changesFile {
		return cause
	}
	if err := perm.Rewrite(n.Path, n.original); err != nil {
		return fmt.Errorf("%w\nRestoring the key file failed too: %w", cause, err)
	}
	_, _ = n.client.Reload(ctx) // it usually fails for the same cause, which the node's status then reports
	return fmt.Errorf("the change was undone, because %w", cause)
}
