package importer

import (
	"context"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

var updateGolden = flag.Bool("update", false, "rewrite the golden files")

func TestMain(m *testing.M) {
	// Node.js would parse these certificates at each of its hundreds of starts. It makes no TLS connection here.
	if err := os.Unsetenv("NODE_EXTRA_CA_CERTS"); err != nil {
		panic(err)
	}
	m.Run()
}

// needNode puts the test in the full tier, and skips it if Node.js is not installed.
func needNode(t *testing.T) {
	t.Helper()
	tier.Full(t)
	tier.NoRace(t) // the importer starts no goroutine
	if _, err := exec.LookPath("node"); err != nil {
		t.Skipf("needs Node.js: %v", err)
	}
}

func mustWrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestFunctionsBecomeRulesOrAreRefused(t *testing.T) {
	needNode(t)
	file := filepath.Join("testdata", "functions.txtar")
	golden, err := txtar.ParseFile(file)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // runs after all subtests
		if *updateGolden {
			mustWrite(t, file, string(txtar.Format(golden)))
		}
	})
	for i := 0; i+1 < len(golden.Files); i += 2 {
		in, want := golden.Files[i], &golden.Files[i+1]
		name := strings.TrimSuffix(in.Name, ".js")
		if want.Name != name+".yaml" {
			t.Fatalf("%s is followed by %s", in.Name, want.Name)
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			js := filepath.Join(dir, "x.js")
			if err := os.Mkdir(filepath.Join(dir, "out"), 0o700); err != nil {
				t.Fatal(err)
			}
			mustWrite(t, js, string(in.Data)+"exports.spool = __dirname + '/out'; exports.cron_time = '* * * * * *';\n")
			result, err := Import(t.Context(), []string{js})
			if err != nil {
				t.Fatal(err)
			}
			mustLoadExceptPlaceholders(t, filepath.Join(dir, "x.yaml"), result)
			got, _, _ := strings.Cut(string(result.Config), "tests:")
			_, got, _ = strings.Cut(got, "cron_time: '* * * * * *'\n")
			for _, note := range result.Notes {
				if result.Placeholders == 0 && !strings.Contains(note, "log is omitted") {
					got += "# " + strings.TrimPrefix(note, js+": ") + "\n"
				}
			}
			if *updateGolden {
				want.Data = []byte(got)
			}
			if diff := cmp.Diff(string(want.Data), got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// mustLoadExceptPlaceholders loads a result and checks that its placeholders are its only errors.
func mustLoadExceptPlaceholders(t *testing.T, path string, result Result) {
	t.Helper()
	mustWrite(t, path, string(result.Config))
	c, err := config.Load(path, func(string) string { return "" }, config.Overrides{})
	problems, _ := errors.AsType[config.Problems](err)
	if len(problems) != result.Placeholders || result.Placeholders > 0 && !strings.Contains(problems[0].Message, "nexthop could not be imported: x.js: ") {
		t.Errorf("%d placeholders, but config.Load returned: %v\n%s", result.Placeholders, err, result.Config)
	}
	if failed := config.RunTests(c); failed != nil {
		t.Error(failed)
	}
}

func TestConfigurationsAreMerged(t *testing.T) {
	needNode(t)
	file := filepath.Join("testdata", "configurations.txtar")
	golden, err := txtar.ParseFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var files []txtar.File
	for i := range golden.Files {
		if !strings.HasSuffix(golden.Files[i].Name, "/want") {
			files = append(files, golden.Files[i])
			continue
		}
		in, want := files, &golden.Files[i]
		files = nil
		t.Run(filepath.Dir(want.Name), func(t *testing.T) {
			t.Chdir(t.TempDir())
			var names []string
			for _, f := range in {
				names = append(names, filepath.Base(f.Name))
				mustWrite(t, filepath.Base(f.Name), string(f.Data))
			}
			result, err := Import(t.Context(), names)
			got := string(result.Config)
			if len(result.Static) > 0 {
				got += "--- " + StaticFile + "\n" + string(result.Static)
			}
			got += "---\n" + strings.Join(result.Notes, "\n") + "\n"
			if err != nil {
				got = err.Error() + "\n"
			}
			dir, err := filepath.EvalSymlinks(".")
			if dir, _ = filepath.Abs(dir); err != nil {
				t.Fatal(err)
			}
			got = strings.ReplaceAll(got, dir, "DIR")
			if *updateGolden {
				want.Data = []byte(got)
			}
			if diff := cmp.Diff(string(want.Data), got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
	if *updateGolden {
		mustWrite(t, file, string(txtar.Format(golden)))
	}
}

func TestTimeoutErrorNamesTheFile(t *testing.T) {
	needNode(t)
	js := filepath.Join(t.TempDir(), "x.js")
	mustWrite(t, js, "for (;;);")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	want := regexp.MustCompile(`x\.js: timed out after 1?\ds;`) // the elapsed time, which is below timeLimit
	if _, err := Import(ctx, []string{js}); err == nil || !want.MatchString(err.Error()) {
		t.Errorf("got %v", err)
	}
}

func TestMissingNodeJSErrorHasARemedy(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := Import(t.Context(), []string{"x.js"}); err == nil || !strings.Contains(err.Error(), "install Node.js") {
		t.Errorf("got %v", err)
	}
}
