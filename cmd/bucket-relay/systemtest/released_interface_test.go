package systemtest

import (
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The tests in this file check that the current version has every name that the previous release offers to scripts.
// The program .ci/api checks the Go names.

// intendedRemovals lists the names that this version removes on purpose, as the tests below word them. Each needs an
// upgrade step. Empty the list after a release. The tests see no hidden command or flag, so those need no entry.
var intendedRemovals = []string{
	// The schema Retained has these fields now.
	"the field SiteRetained.failed", "the field SiteRetained.files", "the field SiteRetained.oldest_s",
}

// reportLost fails the test unless the removal of a name is intended.
func reportLost(t *testing.T, name string) {
	t.Helper()
	if !slices.Contains(intendedRemovals, name) {
		t.Errorf("%q is lost; restore it, or add it to intendedRemovals", name)
	}
}

func TestReleasedCommandsAndFlagsAreKept(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	checkFlagsAreKept(t, previousBinary(t), nil, "")
}

// checkFlagsAreKept checks a command and its subcommands. A hidden flag counts, if the current version parses it.
func checkFlagsAreKept(t *testing.T, released string, command []string, parentHelp string) {
	help := func(bin string, flags ...string) (string, error) {
		text, err := exec.CommandContext(t.Context(), bin, slices.Concat(command, []string{"--help"}, flags)...).CombinedOutput()
		return string(text), err
	}
	current, err := help(relayBinary(t))
	if err != nil || current == parentHelp { // an unknown command prints the help of its parent
		reportLost(t, "the command "+strings.Join(command, " "))
		return
	}
	for _, flag := range completions(t, released, command, "-") {
		if regexp.MustCompile(`(?m)^ +(-\w, )?` + flag + `[ ,]`).MatchString(current) {
			continue
		}
		if text, _ := help(relayBinary(t), flag); strings.Contains(text, ": unknown ") {
			reportLost(t, "the flag "+flag+" of "+strings.Join(command, " "))
		}
	}
	usage, err := help(released)
	if err != nil {
		t.Fatalf("%q of the release: %v\n%s", command, err, usage)
	}
	if !strings.Contains(usage, "COMMAND --help") { // the completions would be arguments
		return
	}
	for _, sub := range completions(t, released, command, "") {
		checkFlagsAreKept(t, released, append(slices.Clone(command), sub), current)
	}
}

// completions returns the words that a shell would offer after a command.
func completions(t *testing.T, bin string, command []string, prefix string) (words []string) {
	t.Helper()
	text, err := exec.CommandContext(t.Context(), bin, slices.Concat([]string{"__complete"}, command, []string{prefix})...).Output()
	if err != nil {
		t.Fatalf("complete %q: %v", command, err)
	}
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, ":") {
			words = append(words, strings.Fields(line)[0])
		}
	}
	return words
}

// Other tests keep the manual's table and the OpenAPI document equal to the code.
func TestReleasedMetricsAndJSONFieldsAreKept(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	previousBinary(t) // skips the test unless the git history is available
	for path, names := range map[string]func(*testing.T, string) map[string]bool{
		"deploy/manual/reference/metrics.md": metricNames,
		"httpapi/openapi.yaml":               apiNames,
	} {
		text, err := exec.CommandContext(t.Context(), "git", "-C", repoRoot, "show", previousRelease.commit()+":"+path).Output()
		if err != nil {
			t.Fatalf("read %s of the release: %v", path, err)
		}
		released, current := names(t, string(text)), names(t, repoFile(t, path))
		if len(released) == 0 {
			t.Errorf("%s of the release has no names", path)
		}
		for _, name := range slices.Sorted(maps.Keys(released)) {
			if !current[name] {
				reportLost(t, name)
			}
		}
	}
}

var metricRow = regexp.MustCompile("(?m)^\\| `(relay_\\w+)` \\| (\\w+) \\| ([^|]*)\\|")

// metricNames returns each metric with its type, and with each of its labels.
func metricNames(_ *testing.T, page string) map[string]bool {
	names := map[string]bool{}
	for _, row := range metricRow.FindAllStringSubmatch(page, -1) {
		metric, kind, labels := row[1], row[2], row[3]
		names["the "+kind+" "+metric] = true
		for label := range strings.FieldsSeq(strings.ReplaceAll(labels, ",", " ")) {
			names["the label "+label+" of "+metric] = true
		}
	}
	return names
}

// apiNames returns the routes of the admin API, and the fields of all schemas.
func apiNames(t *testing.T, document string) map[string]bool {
	api, err := wiretest.ParseAPI([]byte(document), false)
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for route := range api.Operations {
		names["the route "+route] = true
	}
	for name, schema := range api.Schemas() {
		addFields(names, name, schema)
	}
	return names
}

// addFields adds the paths of a schema's fields. It follows no reference, because each named schema is visited anyway.
func addFields(names map[string]bool, path string, schema any) {
	object, _ := schema.(map[string]any)
	if object == nil {
		return
	}
	properties, _ := object["properties"].(map[string]any)
	for field, inner := range properties {
		names["the field "+path+"."+field] = true
		addFields(names, path+"."+field, inner)
	}
	addFields(names, path, object["items"])
	addFields(names, path, object["additionalProperties"])
	parts, _ := object["allOf"].([]any)
	for _, part := range parts {
		addFields(names, path, part)
	}
}
