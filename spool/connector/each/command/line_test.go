package command

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPlaceholdersAreReplacedOnce(t *testing.T) {
	paths := Paths{Input: "/in/{result}.mov", Result: "/out/{}", ResultDir: "/out"}
	for _, c := range []struct {
		word       string
		hasResults bool
		want       string
	}{
		{"{}:{result}.mp4", true, "/in/{result}.mov:/out/{}.mp4"},
		{"echo ${result}", true, "echo ${result}"},
		{"{result}", false, "{result}"},
		{"--outdir={result-dir}", true, "--outdir=/out"},
		{"echo ${result-dir}", true, "echo ${result-dir}"},
		{"{result-dir}", false, "{result-dir}"},
	} {
		if got := (Line{HasResults: c.hasResults}).expand(c.word, paths); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestResultInsideCodeIsRejected(t *testing.T) {
	for word, isAccepted := range map[string]bool{
		"{result}-%d.pdf":                   true,
		"--output={result}.mp4":             true,
		"result=$(date); echo ${result}":    true,
		"cat > {result}.txt":                false,
		"echo ${result} > {result}":         false,
		"open('{result}', 'w').write('ok')": false,
	} {
		if err := (Line{Words: []string{"program", word}, HasResults: true}).Validate(); (err == nil) != isAccepted {
			t.Errorf("%s: got %v", word, err)
		}
		if err := (Line{Words: []string{"program", word}}).Validate(); err != nil {
			t.Errorf("%s without results: got %v", word, err)
		}
	}
}

func TestResultFollowsTheRulesOfWindows(t *testing.T) {
	for _, words := range []string{"powershell,-Command,Out-File,{result}", "cmd,/c,sort,>,{result}"} {
		if err := (Line{Words: strings.Split(words, ","), HasResults: true}).checkOnWindows(); err == nil {
			t.Errorf("%s is accepted", words)
		}
	}
	l := Line{Words: []string{"a.bat", "{result}.pdf"}, HasResults: true}
	got, err := l.cmdLine(l.Words, Paths{Result: `D:\out\R&D`}, "")
	if want := `cmd.exe /d /e:on /v:off /s /c "a.bat "D:\out\R&D.pdf""`; got != want || err != nil {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
	if _, err := l.cmdLine(l.Words, Paths{Result: `D:\out\%PATH%`}, ""); !errors.Is(err, ErrUnsafeName) {
		t.Errorf("got %v", err)
	}
}

func TestLikelyMistakesWithTheResultAreNamed(t *testing.T) {
	for _, word := range []string{"{result}-%d.pdf", "{result-dir}", "{result} - 720p.mp4"} {
		if !(Line{Words: []string{"program", word}}).HasStrayResult() {
			t.Errorf("without --results, %s is accepted", word)
		}
	}
	if (Line{Words: []string{"jq", "{result} | tostring"}}).HasStrayResult() {
		t.Error("work --stdout would reject a valid filter")
	}
	code := Line{Words: []string{"python3", "-c", "print(f'{result}')"}}
	if code.HasStrayResult() {
		t.Error("a program's own braces are rejected")
	}
	misspelled := Line{Words: []string{"cp", "{}", "{results}.txt"}, HasResults: true}
	if err := misspelled.Validate(); err == nil || !strings.Contains(err.Error(), "write {result}") {
		t.Errorf("the misspelled placeholder has the error %v", err)
	}
}

func TestArgumentMayBeginWithItsOnlyPlaceholderUnlessItIsCode(t *testing.T) {
	for words, isAccepted := range map[string]bool{
		"ffmpeg,-i,{},{result} - 720p.mp4":   true,
		"ffmpeg,-c,copy,{result} (copy).mp4": true,
		"convert,{}[0],-write,{result} 1":    true,
		"zip,-r,{result-dir}/all pages.zip":  true,
		"sh,-c,cp $1 $2,sh,{},{result} (1)":  true,
		"sh,script,-c,copy,{result} (1)":     true,
		"program,{} {result}":                false,
		"program,{} {}":                      false,
		"program,cat {}":                     false,
		"program,cd {result-dir}; ls":        false,
		"sh,-c,{} | wc":                      false,
		"python3,-c,{result-dir} + 1":        false,
		"perl,-lane,{} print":                false,
		"node,--eval,{} + 1":                 false,
		"pwsh,-Command,{} | sort":            false,
		"env,bash,-cex,{} | wc":              false,
		"bash,-c,-o,pipefail,--,{} | wc":     false,
	} {
		if err := (Line{Words: strings.Split(words, ","), HasResults: true}).Validate(); (err == nil) != isAccepted {
			t.Errorf("%s: got %v", words, err)
		}
	}
}

func TestArgumentsThatNameFilesInTheCurrentDirectoryAreNamed(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.WriteFile("convert", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir("out", 0o700); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"convert {}":       "DIR/convert {}",
		"./convert":        "DIR/convert",
		"--script=convert": "--script=DIR/convert",
		"-d @convert":      "-d @DIR/convert",
		"of=out/new":       "of=DIR/out/new",
		"{} out/":          "{} DIR/out/",
		"{} .":             "{} DIR",
		"{} ./new":         "{} DIR/new",
		". {}":             "",
		"missing s/a/b/":   "",
		"convert/new":      "",
		dir:                "",
	} {
		line := Line{Words: strings.Fields("convert " + args)}
		paths, corrected := line.RelativeArguments(false)
		got := strings.ReplaceAll(filepath.ToSlash(strings.Join(corrected[1:], " ")), filepath.ToSlash(dir), "DIR")
		if (len(paths) == 0) != (want == "") || (want != "" && got != want) {
			t.Errorf("%s: got %q and %q, want %q", args, paths, got, want)
		}
	}
	if paths, _ := (Line{Words: []string{"tar", "czf", "{result}", "."}, HasResults: true}).RelativeArguments(true); paths != nil {
		t.Errorf("a command that packs its scratch directory is rejected for %q", paths)
	}
}

func TestScriptThatNamesAFileInTheCurrentDirectoryIsCorrected(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := errors.Join(os.WriteFile("all.csv", nil, 0o600), os.Mkdir("done", 0o700)); err != nil {
		t.Fatal(err)
	}
	for script, want := range map[string]string{
		`cat >>all.csv`:                   `cat >>DIR/all.csv`,
		`cp "$1" "done/$RELAY_NAME"`:      `cp "$1" "DIR/done/$RELAY_NAME"`,
		`gzip >./"$RELAY_NAME".gz`:        `gzip >DIR/"$RELAY_NAME".gz`,
		`for f in *; do jq . "$f"; done`:  "",
		`cd /srv && cat >>all.csv`:        "",
		`cat >"/srv/my all.csv"`:          "",
		`cat >"$HOME/"all.csv 2>page.log`: "",
	} {
		paths, corrected := Line{Words: []string{"sh", "-c", script}}.RelativeArguments(false)
		got := strings.ReplaceAll(filepath.ToSlash(corrected[2]), filepath.ToSlash(dir), "DIR")
		if (len(paths) == 0) != (want == "") || (want != "" && got != want) {
			t.Errorf("%s: got %q and %q, want %q", script, paths, got, want)
		}
	}
}
