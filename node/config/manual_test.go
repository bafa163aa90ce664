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

// nobodysKey is one that no mapping has. The reader answers it with all that are known there.
const nobodysKey = "qqqqqqqqqqqq"

// manualKey is a row of the manual's tables of keys.
type manualKey struct {
	path                         string // uploaders[].settle
	kind, fallback, example, now string // fallback is the default; now is "yes" when a reload takes the key over
}

// result is a configuration as it was read, without the places of its values.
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
	keys := strings.Split(path, ".")
	for _, key := range slices.Backward(keys) {
		if name, isList := strings.CutSuffix(key, "[]"); isList {
			key, value = name, "[ "+value+" ]"
		}
		value = "{ " + key + ": " + value + " }"
	}
	return value
}

// keysBelow finds all keys that a reader knows at a path and below, of those that have none below themselves.
func keysBelow(t *testing.T, static bool, path string) (keys []string) {
	for _, p := range readAs(t, static, nested(join(path, nobodysKey), "1")).problems {
		known, ok := strings.CutPrefix(p.Remedy, "valid settings here: ")
		if !ok || !strings.Contains(p.Message, nobodysKey) {
			continue
		}
		for key := range strings.SplitSeq(known, ", ") {
			key = join(path, key)
			below := slices.Concat(keysBelow(t, static, key), keysBelow(t, static, key+"[]"), keysBelow(t, static, key+".NAME"))
			if len(below) == 0 {
				below = []string{key}
			}
			keys = append(keys, below...)
		}
	}
	return keys
}

func manualPage(t *testing.T) (page string, rows []manualKey) {
	t.Helper()
	text, err := os.ReadFile("../../deploy/manual/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "| `") {
			continue
		}
		cells := strings.Split(line, "|")
		if len(cells) != 8 {
			t.Fatalf("a row of %d cells: %s", len(cells)-2, line)
		}
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		rows = append(rows, manualKey{strings.Trim(cells[1], "`"), cells[2], cells[3], strings.Trim(cells[4], "`"), cells[5]})
	}
	return string(text), rows
}

func TestTheManualHasEveryKey(t *testing.T) {
	_, rows := manualPage(t)
	known := slices.Concat(keysBelow(t, false, ""), keysBelow(t, true, ""))
	if len(known) < 50 {
		t.Fatalf("found %d keys only: %v", len(known), known)
	}
	for _, key := range known {
		if !slices.ContainsFunc(rows, func(row manualKey) bool { return row.path == key }) {
			t.Errorf("the manual lacks %s", key)
		}
	}
}

// incomplete are problems of a mapping that has one key alone.
var incomplete = regexp.MustCompile(`is missing|sets key, which mode`)

func TestTheManualTellsTheTruthAboutEachKey(t *testing.T) {
	_, rows := manualPage(t)
	for _, row := range rows {
		static := strings.Contains(row.path, ".collectors[]")
		with := readAs(t, static, nested(row.path, row.example))
		for _, p := range with.problems {
			if !incomplete.MatchString(p.Message) {
				t.Errorf("%s: %s: %v", row.path, row.example, p)
			}
		}
		row.checkKind(t, static)
		if static {
			continue // a reload reads it anew as a whole
		}
		without := readAs(t, false, nested(row.path[:max(0, strings.LastIndex(row.path, "."))], "{}"))
		if !strings.Contains(row.path, ".") {
			without = readAs(t, false, "{}")
		}
		if len(with.problems) == 0 && reflect.DeepEqual(with.config, without.config) {
			t.Errorf("%s: %s changes nothing", row.path, row.example)
		}
		if reloads := len(needsRestart(without.config, with.config)) == 0; reloads != (row.now == "yes") {
			t.Errorf("%s: taken over by a reload: %v, the manual says %q", row.path, reloads, row.now)
		}
		value, isValue := strings.CutPrefix(row.fallback, "`")
		if value, closed := strings.CutSuffix(value, "`"); isValue && closed {
			if same := readAs(t, false, nested(row.path, value)); !reflect.DeepEqual(same, without) {
				t.Errorf("%s: %s is not the default", row.path, value)
			}
		}
	}
}

// checkKind compares the type with what the reader asks for when it gets a mapping instead.
func (row manualKey) checkKind(t *testing.T, static bool) {
	t.Helper()
	asked := map[string]string{
		"true or false": "true or false", "integer": "an integer", "duration": "a duration such as 30s",
		"size": "a size such as 2GiB", "mode": `an octal mode such as "0640"`,
	}
	for _, p := range readAs(t, static, nested(row.path, "{ a: b }")).problems {
		for kind, words := range asked {
			if got := p.Remedy == "use "+words; got != (kind == row.kind) && strings.HasSuffix(p.Message, "cannot be a mapping") {
				t.Errorf("%s is %s in the manual, and the node asks to %s", row.path, row.kind, p.Remedy)
			}
		}
	}
}

func TestTheManualsSamplesAreRight(t *testing.T) {
	page, _ := manualPage(t)
	samples := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(page, -1)
	if len(samples) != 2 {
		t.Fatalf("%d samples", len(samples))
	}
	rules, static := readAs(t, false, samples[0][1]), readAs(t, true, samples[1][1])
	if problems := slices.Concat(rules.problems, static.problems, RunTests(rules.config)); len(problems) > 0 {
		t.Error(problems)
	}
}

func TestTheManualHasEveryFlag(t *testing.T) {
	page, _ := manualPage(t)
	_, page, _ = strings.Cut(page, "## Flags and environment")
	told := regexp.MustCompile("`--[a-z-]+`").FindAllString(page, -1)
	var flags []string
	for _, s := range new(Config).settings(Overrides{}) {
		flags = append(flags, "`"+s.flag+"`")
	}
	slices.Sort(told)
	slices.Sort(flags)
	if told = slices.Compact(told); !slices.Equal(told, flags) {
		t.Errorf("the manual has %v, the node %v", told, flags)
	}
}
