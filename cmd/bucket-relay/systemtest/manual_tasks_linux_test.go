package systemtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// These tests run the manual's task pages from top to bottom. The pages have two kinds of blocks:
//
//   - A console block has lines of the form "HOST$ COMMAND". A command that is followed by output is
//     repeated until it prints those lines, where … matches any text.
//   - Any other block starts with "# On HOST, in PATH". A script becomes that file. A configuration
//     replaces the last settings of the file, from its first setting on.
//
// Each host is a node with its own directories in place of /srv and /etc/bucket-relay. All hosts share
// the working directory, so a file that the reader would copy is already there.

// taskHost is one machine of a task page.
type taskHost struct {
	*node
	root   string   // contains srv and etc
	config string   // path of the configuration file
	each   *process // the running `bucket-relay each`, if any
}

// taskHosts are the machines of a page, by name.
type taskHosts map[string]*taskHost

// startTaskHosts starts the member hub, and adds sites that have not joined yet.
func startTaskHosts(t *testing.T, sites ...string) taskHosts {
	t.Helper()
	w, hosts := newWorld(t), taskHosts{}
	for _, name := range append(sites, "hub") {
		w.mkdir(name + "/srv")
		hosts[name] = &taskHost{node: w.member(name), root: w.mkdir(name), config: filepath.Join(w.mkdir(name+"/etc"), "relay.yaml")}
	}
	hub := hosts["hub"]
	withKey(w.networkKey("key"), hub.node)
	hub.config = hub.writeConfig()
	hub.startReady()
	return hosts
}

// addSite lets a site join with one inbox, for a page that assumes this.
func (hosts taskHosts) addSite(name, cluster, dir string) {
	hosts["hub"].run("bucket-relay invite " + name + " --collect " + cluster + " > invitation")
	hosts[name].run("bucket-relay join invitation --collect " + cluster + "=" + dir + " --start")
	hosts["hub"].await("bucket-relay collectors", "… "+cluster+" … "+name+" active…")
}

var (
	codeBlock  = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	hostPrompt = regexp.MustCompile(`(?m)^([\w-]+)\$ (.*)\n((?:[^$\n]*\n)*)`)
	hostFile   = regexp.MustCompile(`^# On ([\w-]+), in (\S+)\n((?s:.*))`)
)

// follow runs all blocks of a page, and fails if it cannot interpret one.
func (hosts taskHosts) follow(t *testing.T, page string) {
	t.Helper()
	hosts.followText(t, page, manualPage(t, page))
}

// followText is like follow for a part of the page.
func (hosts taskHosts) followText(t *testing.T, page, text string) {
	t.Helper()
	host := func(name string) *taskHost {
		if hosts[name] == nil {
			t.Fatalf("%s names the unknown host %q", page, name)
		}
		return hosts[name]
	}
	for _, block := range codeBlock.FindAllStringSubmatch(text, -1) {
		switch file := hostFile.FindStringSubmatch(block[2]); {
		case block[1] == "": // a diagram
		case file != nil:
			host(file[1]).edit(file[2], file[3])
		case block[1] != "console" || hostPrompt.ReplaceAllString(block[2], "") != "":
			t.Fatalf("%s: this block names no host:\n%s", page, block[2])
		default:
			for _, c := range hostPrompt.FindAllStringSubmatch(block[2], -1) {
				if c[3] == "" {
					host(c[1]).run(c[2])
				} else {
					host(c[1]).await(c[2], c[3])
				}
			}
		}
	}
}

// localize rewrites the paths, users and addresses in a page's text for this host.
func (h *taskHost) localize(text string) string {
	uid, gid := strconv.Itoa(os.Getuid()), strconv.Itoa(os.Getgid())
	return strings.NewReplacer("sudo -u bucket-relay ", "", "sudo ", "",
		"-o bucket-relay", "-o "+uid, `-o "$USER"`, "-o "+uid, "-g bucket-relay", "-g "+gid, `-g "$USER"`, "-g "+gid,
		"/etc/bucket-relay/relay.yaml", h.config, "/etc/bucket-relay/", h.root+"/etc/", "/srv/", h.root+"/srv/",
		"0.0.0.0", h.net.ip).Replace(text)
}

func (h *taskHost) edit(path, text string) {
	h.w.t.Helper()
	path, text = h.localize(path), h.localize(text)
	if path == h.config {
		old, err := os.ReadFile(path)
		if err != nil {
			h.w.t.Fatal(err)
		}
		first, _, _ := strings.Cut(text, "\n")
		kept, _, _ := strings.Cut(string(old), "\n"+first+"\n")
		text = kept + "\n" + text
	}
	h.w.writeFile(path, text)
}

// command returns a shell command that runs a line of a page on this host.
func (h *taskHost) command(line string) *exec.Cmd {
	cmd := h.shell(h.w.t.Context(), h.localize(line))
	if len(h.wrap) > 0 {
		wrapped := exec.CommandContext(h.w.t.Context(), h.wrap[0], slices.Concat(h.wrap[1:], cmd.Args)...)
		wrapped.Env, cmd = cmd.Env, wrapped
	}
	cmd.Dir = h.w.dir
	return cmd
}

// run runs a command that must succeed. It simulates systemd, and leaves `each` running.
func (h *taskHost) run(line string) {
	h.w.t.Helper()
	switch line = strings.TrimPrefix(line, "sudo "); {
	case strings.HasPrefix(line, "systemctl stop"):
		h.stop()
	case strings.HasPrefix(line, "systemctl"):
		args := slices.Concat(h.wrap, []string{relayBinary(h.w.t), "start", "--config", h.config})
		h.process = startProcess(h.w.t, filepath.Join(h.root, "node.log"), args[0], nil, args[1:]...)
		h.awaitReady()
	case strings.HasPrefix(line, "bucket-relay join"), strings.HasPrefix(line, "bucket-relay init"):
		line, start := strings.CutSuffix(line, " --start")
		if len(h.wrap) == 0 { // a host with a network namespace can use the default port
			line += " --http " + strings.TrimPrefix(h.admin, "http://")
		}
		h.mustRun(line + " --config /etc/bucket-relay/relay.yaml --dir /srv/relay --user $(id -un) --data-dir " + h.dataDir())
		if start {
			h.run("systemctl start bucket-relay")
		}
	case regexp.MustCompile(`^bucket-relay (add|key add|key remove|backup save)\b`).MatchString(line):
		h.mustRun(line + " --config /etc/bucket-relay/relay.yaml")
	case strings.Contains(line, "bucket-relay each"):
		if h.each != nil {
			h.each.stop()
		}
		line = regexp.MustCompile(` --start| --allow \S+`).ReplaceAllString(line, "")
		h.each = startProcess(h.w.t, filepath.Join(h.root, "each.log"), "sh", nil, "-c", "exec "+h.localize("sudo "+line))
	default:
		h.mustRun("sudo " + line)
	}
}

func (h *taskHost) mustRun(line string) {
	h.w.t.Helper()
	runUntilCommitted(h.w.t, func() *exec.Cmd { return h.command(line) })
}

// await repeats a command until it succeeds and prints all lines of want.
func (h *taskHost) await(line, want string) {
	h.w.t.Helper()
	pollCommand(h.w.t, h.name+"$ "+line+" to print\n"+want, func() (bool, string) {
		out, err := h.command(line).CombinedOutput()
		found := err == nil || strings.HasSuffix(line, " key status") // its exit code is 1 during a replacement
		for wanted := range strings.Lines(want) {
			pattern := strings.NewReplacer("… ", `(.*\s)?`, " …", `(\b.*|\s.*)`, "…", ".*", " ", " +").Replace(regexp.QuoteMeta(strings.TrimSpace(wanted)))
			found = found && regexp.MustCompile("(?m)^ *"+pattern+"$").Match(out)
		}
		return found, string(out)
	})
}

// checkFiles fails unless the directory contains exactly these visible names.
func (h *taskHost) checkFiles(dir string, names ...string) {
	h.w.t.Helper()
	out, err := h.command("ls " + dir).CombinedOutput()
	if got := strings.Fields(string(out)); err != nil || strings.Join(got, " ") != strings.Join(names, " ") {
		h.w.t.Errorf("%s on %s has %q (%v), want %q", dir, h.name, got, err, names)
	}
}

func TestManualSendsToSites(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	hosts := startTaskHosts(t, "shop-1", "shop-2")
	hosts.follow(t, "tasks/send-to-sites.md")
	hosts["shop-1"].checkFiles("/srv/own")
	hosts["shop-1"].checkFiles("/srv/common", "offer.txt")

	hub := hosts["hub"]
	hub.run("echo typo > /srv/to-one/.new && mv /srv/to-one/.new /srv/to-one/shop2_rota.txt")
	hub.await("bucket-relay spools", "… shop2_rota.txt …")
	hub.checkFiles("/srv/to-one", "shop2_rota.txt")

	// Of the versions that have waited for the site, the last stays, and none becomes a dead letter.
	shop := hosts["shop-1"]
	shop.stop()
	for _, version := range []string{"one", "two", "three"} {
		hub.run("echo " + version + " > /srv/prices/.new && mv /srv/prices/.new /srv/prices/prices.txt")
		hub.await("test ! -e /srv/prices/prices.txt", "")
	}
	shop.run("systemctl start bucket-relay")
	shop.await("cat /srv/relay/in/prices/prices.txt", "three")
	shop.checkFiles("/srv/relay/in/prices", "prices.txt")
	out := &outbox{t: t, name: "prices", dir: hub.localize("/srv/prices")}
	out.awaitEmpty(waitLimit)
	if dead := out.dead(); len(dead) > 0 {
		t.Errorf("dead letters: %q", dead)
	}
}

func TestManualEncryptsWithPGP(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, tool := range []string{"gpg", "gpg-agent", "gpgconf"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
	hosts := startTaskHosts(t, "bank")
	hub, bank := hosts["hub"], hosts["bank"]
	for _, h := range hosts {
		t.Cleanup(func() { // gpg starts an agent that outlives it
			_ = exec.Command("gpgconf", "--homedir", h.localize("/srv/gnupg"), "--kill", "all").Run()
		})
	}
	hosts.addSite("bank", "bank", "/srv/relay/in/bank")
	hosts.follow(t, "tasks/pgp.md")

	// gpg prints most of a truncated file before it fails. None of that may be published.
	hub.run("head -c 200000 /dev/urandom | gpg --homedir /srv/gnupg --batch --recipient-file bank.asc --encrypt | head -c 150000 > damaged")
	hub.run("bucket-relay send --to bank damaged")
	bank.await("ls /srv/relay/in/bank/.relay/each/later/*", "damaged")
	hub.run("echo later > later.txt && bucket-relay send --to invoices later.txt")
	bank.await("cat /srv/decrypted/later.txt.pgp", "later")
	bank.checkFiles("/srv/decrypted", "invoice-17.txt", "invoice-18.txt.pgp", "later.txt.pgp")
	hub.each.stop()
	bank.each.stop()
}

// manualSection returns the text between a heading of a page and the next heading.
func manualSection(t *testing.T, page, heading string) string {
	t.Helper()
	_, section, found := strings.Cut(manualPage(t, page), "\n"+heading+"\n")
	if !found {
		t.Fatalf("%s has no section %q", page, heading)
	}
	section, _, _ = strings.Cut(section, "\n##")
	return section
}

// The new inbox gets the sibling's older result, and lets a later run replace it.
func TestManualRefillsAnArchive(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	if _, err := exec.LookPath("rsync"); err != nil {
		t.Skip(err)
	}
	hosts := startTaskHosts(t, "new")
	hub, replacement := hosts["hub"], hosts["new"]
	hub.run("mkdir /srv/library")
	hub.run("bucket-relay add --copy jobs=/srv/library --collect jobs=/srv/jobs --send archive=/srv/out --collect archive=/srv/archive")
	hub.run("bucket-relay each /srv/jobs --out /srv/out -- tr a-z A-Z")
	hub.await("test -d /srv/jobs/.relay/each", "")
	hub.run("echo first > /srv/library/a.txt && bucket-relay wait")
	hub.await("cat /srv/archive/a.txt", "FIRST")
	hosts.addSite("new", "archive", "/srv/archive")
	replacement.checkFiles("/srv/archive")

	hub.run("ln -s /srv/archive sibling")
	section := manualSection(t, "tasks/nodes.md", "### Refill an archive")
	hosts.followText(t, "tasks/nodes.md", strings.Replace(section, "root@hub:/srv/archive/", "sibling/", 1))

	replacement.await("cat /srv/archive/a.txt", "FIRST")
	hub.run("echo second > /srv/library/a.txt && bucket-relay wait")
	replacement.await("cat /srv/archive/a.txt", "SECOND")
	replacement.checkFiles("/srv/archive", "a.txt")
	hub.each.stop()
}

// The sender still retains the unread file, and must not deliver it to the moved inbox again.
func TestManualMovesAnInbox(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	hosts := startTaskHosts(t)
	hub := hosts["hub"]
	hub.run("bucket-relay add --collect sales=/srv/sales,processed --send sales=/srv/out")
	hub.run("echo unread > /srv/out/unread.txt && bucket-relay wait --processed=false")

	hub.run("mkdir /srv/disk")
	section := manualSection(t, "tasks/operating.md", "## Move an inbox")
	hosts.followText(t, "tasks/operating.md", strings.ReplaceAll(section, "/data/", "/srv/disk/"))

	hub.run("echo later > /srv/out/later.txt && bucket-relay wait --processed=false")
	hub.checkFiles("/srv/disk/sales", "later.txt", "unread.txt")
	hub.run("rm /srv/disk/sales/*.txt && bucket-relay wait")
	hub.checkFiles("/srv/disk/sales")
}
