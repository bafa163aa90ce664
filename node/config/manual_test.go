package config

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// unknownSetting is not valid in any mapping, so the reader's remedy lists all valid settings.
const unknownSetting = "qqqqqqqqqqqq"

// manualRow is a row of the manual's tables of settings.
type manualRow struct {
	path                                    string // uploaders[].settle
	kind, defaultValue, example, reloadable string // reloadable is "yes" if a reload applies the setting
}

// result is a configuration as it was read, without the positions of its settings.
type result struct {
	config   Config
	problems Problems
}

// readAs reads a text as a configuration, or as a static file.
func readAs(t *testing.T, static bool, text string) result {
	t.Helper()
	if static {
		file := filepath.Join(t.TempDir(), "static.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		table, problems := loadStatic(file)
		return result{Config{Table: table}, problems}
	}
	c, r := defaultConfig(func(string) string { return "" }), newReader("c.yaml")
	fileReader{reader: r, base: "/etc", c: &c}.read(r.document([]byte(text)))
	c.completeCollectors()
	return result{c, r.problems}
}

// nested writes a value at a path: { uploaders: [ { settle: 1s } ] }.
func nested(path, value string) string {
	settings := strings.Split(path, ".")
	for _, setting := range slices.Backward(settings) {
		if name, isList := strings.CutSuffix(setting, "[]"); isList {
			setting, value = name, "[ "+value+" ]"
		}
		value = "{ " + setting + ": " + value + " }"
	}
	return value
}

// settingsUnder returns the paths of all leaf settings that the reader accepts under path.
func settingsUnder(t *testing.T, static bool, path string) (settings []string) {
	for _, p := range readAs(t, static, nested(join(path, unknownSetting), "1")).problems {
		known, ok := strings.CutPrefix(p.Remedy, "valid settings here: ")
		if !ok || !strings.Contains(p.Message, unknownSetting) {
			continue
		}
		for setting := range strings.SplitSeq(known, ", ") {
			setting = join(path, setting)
			below := slices.Concat(settingsUnder(t, static, setting), settingsUnder(t, static, setting+"[]"), settingsUnder(t, static, setting+".NAME"))
			if len(below) == 0 {
				below = []string{setting}
			}
			settings = append(settings, below...)
		}
	}
	return settings
}

func manualPage(t *testing.T) (page string, rows []manualRow) {
	t.Helper()
	text, err := os.ReadFile("../../deploy/manual/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "| `") {
			continue
		}
		cells := strings.Split(line, "|")
		if len(cells) != 8 {
			t.Fatalf("table row has %d cells, want 6: %s", len(cells)-2, line)
		}
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		rows = append(rows, manualRow{strings.Trim(cells[1], "`"), cells[2], cells[3], strings.Trim(cells[4], "`"), cells[5]})
	}
	return string(text), rows
}

func TestManualListsEverySetting(t *testing.T) {
	_, rows := manualPage(t)
	known := slices.Concat(settingsUnder(t, false, ""), settingsUnder(t, true, ""))
	if len(known) < 50 {
		t.Fatalf("found only %d settings: %v", len(known), known)
	}
	for _, setting := range known {
		if !slices.ContainsFunc(rows, func(row manualRow) bool { return row.path == setting }) {
			t.Errorf("the manual does not list %s", setting)
		}
	}
}

// incomplete matches the problems that are expected when a mapping has only one of its settings.
var incomplete = regexp.MustCompile(`is missing|sets key, which mode`)

func TestManualDescribesEachSettingCorrectly(t *testing.T) {
	_, rows := manualPage(t)
	for _, row := range rows {
		static := strings.Contains(row.path, ".collectors[]")
		with := readAs(t, static, nested(row.path, row.example))
		for _, p := range with.problems {
			if !incomplete.MatchString(p.Message) {
				t.Errorf("%s: %s: %v", row.path, row.example, p)
			}
		}
		row.checkType(t, static)
		if static {
			continue // a reload reads the whole static file again
		}
		without := readAs(t, false, nested(row.path[:max(0, strings.LastIndex(row.path, "."))], "{}"))
		if !strings.Contains(row.path, ".") {
			without = readAs(t, false, "{}")
		}
		if len(with.problems) == 0 && reflect.DeepEqual(with.config, without.config) {
			t.Errorf("%s: %s changes nothing", row.path, row.example)
		}
		if reloads := len(needsRestart(without.config, with.config)) == 0; reloads != (row.reloadable == "yes") {
			t.Errorf("%s: applied by a reload: %v, the manual says %q", row.path, reloads, row.reloadable)
		}
		value, isValue := strings.CutPrefix(row.defaultValue, "`")
		if value, quoted := strings.CutSuffix(value, "`"); isValue && quoted {
			if same := readAs(t, false, nested(row.path, value)); !reflect.DeepEqual(same, without) {
				t.Errorf("%s: %s is not the default", row.path, value)
			}
		}
	}
}

// checkType compares the documented type with the type that the reader's remedy names when the value is a mapping.
func (row manualRow) checkType(t *testing.T, static bool) {
	t.Helper()
	expected := map[string]string{
		"true or false": "true or false", "integer": "an integer", "duration": "a duration such as 30s",
		"size": "a size such as 2GiB", "mode": `an octal mode such as "0640"`,
	}
	for _, p := range readAs(t, static, nested(row.path, "{ a: b }")).problems {
		for kind, description := range expected {
			if got := p.Remedy == "use "+description; got != (kind == row.kind) && strings.HasSuffix(p.Message, "cannot be a mapping") {
				t.Errorf("%s has type %s in the manual, but the remedy is %q", row.path, row.kind, p.Remedy)
			}
		}
	}
}

func TestManualSamplesAreValid(t *testing.T) {
	page, _ := manualPage(t)
	samples := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(page, -1)
	if len(samples) != 3 {
		t.Fatalf("got %d samples, want 3", len(samples))
	}
	rules, priority, static := readAs(t, false, samples[0][1]), readAs(t, false, samples[1][1]), readAs(t, true, samples[2][1])
	if problems := slices.Concat(rules.problems, priority.problems, static.problems, RunTests(rules.config)); len(problems) > 0 {
		t.Error(problems)
	}
}

func TestManualListsEveryFlag(t *testing.T) {
	page, _ := manualPage(t)
	_, page, _ = strings.Cut(page, "## Flags and environment")
	documented := regexp.MustCompile("`--[a-z-]+`").FindAllString(page, -1)
	var flags []string
	for _, s := range new(Config).settings(Overrides{}) {
		flags = append(flags, "`"+s.flag+"`")
	}
	slices.Sort(documented)
	slices.Sort(flags)
	if documented = slices.Compact(documented); !slices.Equal(documented, flags) {
		t.Errorf("the manual lists %v, want %v", documented, flags)
	}
}
