package systemtest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// releasedHubDir is the archive's directory with the hub's network keys, its backup and the site's token. The
// secrets belong to no other network.
const releasedHubDir = "hub"

// releasedPricesBytes is the size of the file of which the hub keeps the previous version.
const releasedPricesBytes = 20 << 10

// releasedHub is the hub in the archive, with its one site. The hub has an old and a new network key. It has approved
// the site for the new one, which needs raft level 7, and the site has been offline since before the approval.
type releasedHub struct {
	*keyFleet
	hub               *node
	shop              keySite
	backup, tokenFile string
}

// newReleasedHub configures the hub and its site.
func newReleasedHub(w *world) *releasedHub {
	dir := w.mkdir(releasedHubDir)
	f := &keyFleet{world: w, keyFile: filepath.Join(dir, "key"), prices: w.outbox("prices", "prices", asSlowLink), sales: w.netInbox("sales", "sales")}
	h := &releasedHub{keyFleet: f, hub: w.member("hub", f.prices, f.sales), backup: filepath.Join(dir, "backup.tar.gz"), tokenFile: filepath.Join(dir, "shop.token")}
	f.members = []*node{h.hub}
	withKey(f.keyFile, h.hub)
	h.shop = keySite{out: w.outbox("shop-out", "sales"), in: w.netInbox("shop-in", "prices", "on_conflict: replace")}
	h.shop.node = w.site("shop", h.tokenFile, f.members, h.shop.out, h.shop.in)
	return h
}

// openReleasedHub unpacks the hub and its site.
func openReleasedHub(t *testing.T, rel release) *releasedHub {
	h := newReleasedHub(newWorld(t))
	unpackReleased(t, rel, h.dir)
	h.expireCertificate(h.shop.dataDir())
	h.oldLine, h.newLine, _ = strings.Cut(mustRead(t, h.keyFile), "\n")
	return h
}

// makeHub leaves the hub, its backup and its site.
func (r *releasedRelay) makeHub(t *testing.T) {
	h := newReleasedHub(r.world)
	old := previousBinary(t)
	h.hub.bin, h.shop.bin = old, old
	oldLine, newLine := mustRead(t, r.networkKey("old-key")), mustRead(t, r.networkKey("new-key"))
	r.writeFile(h.keyFile, oldLine)
	h.hub.startReady()
	// This is the longest lifetime. When the token expires, write the archive again.
	token := h.hub.invitedToken("shop", "--send", "sales", "--collect", "prices,replace", "--expires", "3650d")
	r.writeFile(h.tokenFile, mustRead(t, token))
	h.shop.startReady()
	h.hub.awaitSite("shop", "listed", func(s httpapi.Site) bool { return s.Version != "" && len(s.Collectors) == 1 })
	h.sendPrices("")
	nodetest.Within(t, waitLimit, "the previous version", func() (bool, string) {
		kept := listFiles(t, filepath.Join(h.prices.dir, ".relay", "versions"))
		return len(kept) == 2, fmt.Sprint(kept) // the copy and its slot
	})
	h.shop.stop()
	h.hub.mustChange("sites", "set", "shop", "--send", "sales,ordered") // raises the raft level
	h.useKeys(oldLine + newLine)
	h.hub.mustChange("key", "carry", "--before", "now")
	h.hub.stop() // saves the list of sites
	h.hub.startReady()
	h.hub.ownCommand("backup", "save", h.backup, "--config", h.hub.writeConfig())
	h.hub.stop()
	moveBackup(t, h.backup, r.dir, worldPlaceholder)
}

// sendPrices sends a version of the file "prices" to the site.
func (h *releasedHub) sendPrices(change string) {
	h.t.Helper()
	run, content := versionRun{world: h.world, out: h.prices, in: h.shop.in}, versionOf(1, releasedPricesBytes, change)
	run.drop(content)
	run.await(content)
}

// finishKeyChange starts both nodes. The site must use its stored approval, and then work without the old network key.
func (h *releasedHub) finishKeyChange() {
	h.t.Helper()
	want := readNetworkID(h.t, h.shop.dataDir())
	h.hub.startReady()
	if got := h.hub.networkID(); got != want {
		h.t.Fatalf("the hub has formed network %s, want %s", got, want)
	}
	h.hub.awaitMatch("key status", `site shop: approved`)
	h.shop.startReady()
	h.hub.awaitMatch("key status", `next: run 'bucket-relay key remove'`)
	h.useKeys(h.newLine)
	h.exchange("monday", h.shop)
}

func readNetworkID(t testing.TB, dataDir string) string {
	t.Helper()
	var id storedIdentity
	if err := json.Unmarshal([]byte(mustRead(t, filepath.Join(dataDir, "node.json"))), &id); err != nil {
		t.Fatal(err)
	}
	return id.NetworkID
}

// The current version continues a change of the network key, and makes a patch from a version that the release kept.
func TestReleasedHubIsKept(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.6.0", func(t *testing.T, rel release) {
		h := openReleasedHub(t, rel)
		h.finishKeyChange()
		h.sendPrices("changed")
		h.hub.awaitMatch("spools", `patches saved`)
		if !rel.isBefore("0.7.0") {
			h.shop.awaitMatch("spools --json", `"ordered": true`)
		}
	})
}

// The current version replaces a lost hub from the backup that the release saved. The site needs no change.
func TestReleasedBackupIsRestored(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.6.0", func(t *testing.T, rel release) {
		h := openReleasedHub(t, rel)
		for _, path := range []string{h.hub.dataDir(), h.keyFile, h.prices.dir, h.sales.dir} {
			if err := os.RemoveAll(path); err != nil {
				t.Fatal(err)
			}
		}
		moveBackup(t, h.backup, worldPlaceholder, h.dir)
		wantRestore(t, "is restored", h.backup, "--force") // does not probe the addresses that the hub had then
		h.hub.startReady()
		h.hub.mustChange("resume", "outbox", "prices") // saves the minute in which the hub waits for newer sites
		h.hub.stop()
		h.finishKeyChange()
	})
}

// moveBackup rewrites a backup of the directory from as a backup of the directory to, because a restore writes to the
// saved paths. It does not use package backup, which would convert the archive to the current format.
func moveBackup(t testing.TB, path, from, to string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	plain, err := gzip.NewReader(strings.NewReader(mustRead(t, path)))
	must(err)
	var moved bytes.Buffer
	compressed := gzip.NewWriter(&moved)
	r, w := tar.NewReader(plain), tar.NewWriter(compressed)
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		must(err)
		body, err := io.ReadAll(r)
		must(err)
		if h.Name == "manifest.json" {
			body, err = localManifest(body, from)
			must(err)
		}
		body = bytes.ReplaceAll(body, []byte(from), []byte(to))
		must(w.WriteHeader(&tar.Header{Name: strings.Replace(h.Name, from, to, 1), Mode: h.Mode, ModTime: h.ModTime, Size: int64(len(body))}))
		_, err = w.Write(body)
		must(err)
	}
	must(errors.Join(w.Close(), compressed.Close()))
	must(os.WriteFile(path, moved.Bytes(), 0o600))
}

// localManifest removes the entries outside dir from a backup's manifest, and gives the others to the test's user.
func localManifest(text []byte, dir string) ([]byte, error) {
	var manifest map[string]any
	if err := json.Unmarshal(text, &manifest); err != nil {
		return nil, err
	}
	entries := slices.DeleteFunc(manifest["entries"].([]any), func(e any) bool {
		return !strings.HasPrefix(e.(map[string]any)["path"].(string), dir+"/")
	})
	for _, e := range entries {
		entry := e.(map[string]any)
		entry["user"] = map[string]any{"id": os.Getuid()}
		entry["group"] = map[string]any{"id": os.Getgid(), "is_group": true}
	}
	manifest["entries"] = entries
	return json.Marshal(manifest)
}
