package systemtest

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// manualPage returns the text of one page of the manual.
func manualPage(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile(repoRoot + "/deploy/manual/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// Every message that the manual quotes must occur in the source code.
func TestManualQuotesRealMessages(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	var code strings.Builder
	for _, dir := range []string{"cmd", "httpapi", "membership", "node", "spool"} {
		err := filepath.WalkDir(filepath.Join(repoRoot, dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			code.Write(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	_, table, _ := strings.Cut(manualPage(t, "reference/failures.md"), "| It says | Then |")
	table, _, _ = strings.Cut(table, "\n## ")
	messages := regexp.MustCompile("(?m)^\\| `([^`]+)` \\|").FindAllStringSubmatch(table, -1)
	if len(messages) < 10 {
		t.Fatalf("found %d messages only", len(messages))
	}
	for _, m := range messages {
		if !strings.Contains(code.String(), m[1]) {
			t.Errorf("the manual quotes %q, which is not in the source code", m[1])
		}
	}
}

// shell returns a command that runs a line of the manual. In it, bucket-relay addresses this node.
func (n *node) shell(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Env = append(n.cliCommand().Env, "BUCKET_RELAY_ADDR="+strings.TrimPrefix(n.admin, "http://"))
	return cmd
}

// runProcedure runs the commands of one manual section without sudo. paths holds pairs of a
// path in the manual and its replacement. Commands for systemd and apt are simulated by stopping
// and starting the node.
func (n *node) runProcedure(page, heading string, paths ...string) {
	n.w.t.Helper()
	_, section, found := strings.Cut(page, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	commands := regexp.MustCompile(`(?m)^\$ (.*)$`).FindAllStringSubmatch(section, -1)
	if !found || len(commands) == 0 {
		n.w.t.Fatalf("the manual has no commands for %q", heading)
	}
	localPaths := strings.NewReplacer(append(paths, "/var/lib/bucket-relay", n.dataDir())...)
	for _, c := range commands {
		switch line := strings.ReplaceAll(c[1], "sudo ", ""); {
		case strings.HasPrefix(line, "systemctl stop"):
			n.stop()
		case strings.HasPrefix(line, "systemctl start"):
			n.start()
		case strings.HasPrefix(line, "apt install"):
			n.stop()
			n.start()
		default:
			ctx, cancel := context.WithTimeout(n.w.t.Context(), waitLimit) // some commands are loops
			out, err := n.shell(ctx, localPaths.Replace(line)).CombinedOutput()
			cancel()
			if err != nil && !strings.Contains(string(out), "add --yes") {
				n.w.t.Fatalf("%s: %v\n%s", line, err, out)
			}
		}
	}
}

// The test backs up, upgrades, moves and recovers a network with the manual's commands.
func TestManualProceduresWork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w, page := newWorld(t), manualPage(t, "tasks/nodes.md")
	out, in := w.outbox("out", "c"), w.netInbox("k2", "c")
	n1, n2, n3 := w.member("n1", out), w.member("n2", in), w.member("n3")
	bootstrapTogether(n1, n2, n3)
	startAll(n1, n2, n3)
	n1.awaitCollectors("k2")
	relays := func(name string) {
		t.Helper()
		w.writeFile(filepath.Join(out.dir, name), name)
		nodetest.Within(t, waitLimit, name+" to arrive", func() (bool, string) {
			text, err := os.ReadFile(filepath.Join(in.dir, name))
			return err == nil && string(text) == name, out.t.Name()
		})
	}

	n2.runProcedure(manualPage(t, "tasks/upgrading.md"), "Upgrade")
	relays("upgraded")

	was, disk := n2.status().NodeID, w.mkdir("new-disk")
	n2.runProcedure(page, "Move a node", "/srv", in.dir, "/mnt/new-disk", disk)
	for _, dir := range []string{n2.dataDir(), in.dir} {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(disk, filepath.Base(dir)), dir); err != nil {
			t.Fatal(err)
		}
	}
	n2.move()
	n2.startReady()
	if is := n2.status().NodeID; is != was {
		t.Errorf("node %s is %s after it was moved", was, is)
	}
	relays("moved")

	n2.kill()
	n3.kill()
	n1.runProcedure(page, "Recover a network")
	n1.awaitReady()
	if role := n1.status().Role; role != "leader" {
		t.Errorf("the node that was recovered is %s", role)
	}
}

// documents returns the paths of the Markdown files in the repository's root and in its source directories.
func documents(t *testing.T) []string {
	t.Helper()
	pages, err := filepath.Glob(repoRoot + "/*.md")
	if err != nil {
		t.Fatal(err)
	}
	return append(pages, filesWithExtension(t, ".md")...)
}

// filesWithExtension returns the paths of the files in the source directories that have one of the extensions.
func filesWithExtension(t *testing.T, extensions ...string) (paths []string) {
	t.Helper()
	for _, dir := range []string{"cmd", "deploy", "fsm", "httpapi", "membership", "node", "spool"} {
		err := filepath.WalkDir(filepath.Join(repoRoot, dir), func(path string, _ fs.DirEntry, err error) error {
			if slices.Contains(extensions, filepath.Ext(path)) {
				paths = append(paths, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return paths
}

// Every relative link in the README, the manual and the design documents must point to an existing
// file and heading. So must every path of a manual page in the code, the packages and the alert rules.
func TestManualLinksResolve(t *testing.T) {
	tier.Quick(t)
	tier.NoRace(t)
	t.Parallel()
	link := regexp.MustCompile(`\]\(([^)#:]*)(#[^)]*)?\)`)
	mention := regexp.MustCompile(`manual/((?:\w+/)?[\w-]+\.md)(#[\w-]+)?`)
	known := pageAnchors{}
	for _, page := range documents(t) {
		for _, l := range link.FindAllStringSubmatch(mustRead(t, page), -1) {
			target := page
			if l[1] != "" {
				target = filepath.Join(filepath.Dir(page), l[1])
			}
			known.check(t, page, target, l[2])
		}
	}
	for _, source := range filesWithExtension(t, ".go", ".js", ".json", ".service", ".sh", ".yaml") {
		for _, m := range mention.FindAllStringSubmatch(mustRead(t, source), -1) {
			known.check(t, source, filepath.Join(repoRoot, "deploy/manual", m[1]), m[2])
		}
	}
}

// pageAnchors caches the anchors of the headings of each page.
type pageAnchors map[string][]string

var (
	pageHeading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// check reports a link from source whose target or anchor does not exist. The anchor may be empty.
func (known pageAnchors) check(t *testing.T, source, target, anchor string) {
	t.Helper()
	if _, err := os.Stat(target); err != nil {
		t.Errorf("%s: %v", source, err)
		return
	}
	if anchor == "" {
		return
	}
	if known[target] == nil {
		prose := codeBlock.ReplaceAllString(mustRead(t, target), "") // a comment in a script is no heading
		for _, h := range pageHeading.FindAllStringSubmatch(prose, -1) {
			words := notInAnchor.ReplaceAllString(strings.ToLower(h[1]), "")
			known[target] = append(known[target], "#"+strings.ReplaceAll(words, " ", "-"))
		}
	}
	if !slices.Contains(known[target], anchor) {
		t.Errorf("%s: %s has no heading for %s", source, target, anchor)
	}
}

// The index must link to every page of the manual, so that each is two clicks from the README.
func TestManualIndexListsEveryPage(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob(repoRoot + "/deploy/manual/*/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal(pages, err)
	}
	index := manualPage(t, "README.md")
	for _, page := range pages {
		name := filepath.Base(filepath.Dir(page)) + "/" + filepath.Base(page)
		if !strings.Contains(index, "]("+name) {
			t.Errorf("the index has no link to %s", name)
		}
	}
}
