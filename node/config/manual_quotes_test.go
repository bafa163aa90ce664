package config

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```")
	codeSpan  = regexp.MustCompile("`([^`]+)`")
	// quotedSetting matches a path, with an optional value of one word.
	quotedSetting = regexp.MustCompile(`^([a-z_]+(?:\.[a-z_]+)*)(: \S+)?$`)
	// foreignSample matches the YAML of Kubernetes, Compose and Prometheus.
	foreignSample = regexp.MustCompile(`(?m)^(apiVersion|livenessProbe|services|scrape_configs):`)
)

// notSettings are quotations that only look like a setting.
var notSettings = []string{
	"network.key", "network.snap", "network.yaml", // files
	"network.registrar.register", "network.proposer.propose", "network.follower.follow", // methods in the tour
	"sync_interval: always", // NATS
	"volumes: [/var/tmp]",   // Compose
}

// unknownSettings returns the settings that a page quotes and that are not among the known paths. Running text may
// omit the start of a path. A single word counts as a setting only if it has a value.
func unknownSettings(t *testing.T, page string, known []string) (unknown []string) {
	paths := strings.ReplaceAll("\n."+strings.Join(known, ".\n.")+".", "[]", "")
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		if block[1] != "yaml" || foreignSample.MatchString(block[2]) {
			continue
		}
		if found := unknownInSample(t, false, block[2]); len(found) > 0 && len(unknownInSample(t, true, block[2])) > 0 {
			unknown = append(unknown, found...)
		}
	}
	for _, span := range codeSpan.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		m := quotedSetting.FindStringSubmatch(strings.NewReplacer("[]", "", "\n", " ").Replace(span[1]))
		if m == nil || slices.Contains(notSettings, m[0]) {
			continue
		}
		section, _, dotted := strings.Cut(m[1], ".")
		isSetting := m[2] != "" || dotted && strings.Contains(paths, "\n."+section+".")
		if isSetting && !strings.Contains(paths, "."+m[1]+".") {
			unknown = append(unknown, "unknown setting "+span[0])
		}
	}
	return unknown
}

// unknownInSample ignores all other problems, because most samples are incomplete.
func unknownInSample(t *testing.T, static bool, sample string) (unknown []string) {
	for _, p := range readAs(t, static, sample).problems {
		if strings.Contains(p.Message, "unknown setting") {
			unknown = append(unknown, p.Message)
		}
	}
	return unknown
}

func TestManualQuotesOnlyExistingSettings(t *testing.T) {
	pages, err := filepath.Glob("../../deploy/manual/*/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal(pages, err)
	}
	known := slices.Concat(settingsUnder(t, false, ""), settingsUnder(t, true, ""))
	for _, page := range append(pages, "../../README.md", "../../deploy/manual/README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, setting := range unknownSettings(t, string(text), known) {
			t.Errorf("%s: %s; correct the page, or extend notSettings", filepath.Base(page), setting)
		}
	}
	for _, mistake := range []string{
		"`network.server`", "`uploaders[].delay`", "`on_conflicts: replace`",
		"```yaml\ncollectors:\n  - { cluster: a, path: /in }\n```",
	} {
		if got := unknownSettings(t, mistake, known); len(got) != 1 {
			t.Errorf("%q: got %q, want one unknown setting", mistake, got)
		}
	}
}
