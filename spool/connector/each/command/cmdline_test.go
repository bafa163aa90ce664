package command

import (
	"errors"
	"strings"
	"testing"
)

func TestCmdGetsANameAsOneQuotedWord(t *testing.T) {
	for _, name := range []string{"a.csv", "R&D.csv", "a,b;c=d.csv", "a^b.csv", "(x).csv", "a!b!.csv", "a b.csv", "{}.csv", "Ä€.csv"} {
		got, err := Line{}.cmdLine([]string{`C:\R&D\import.bat`, "{}", "--in={}"}, Paths{Input: `D:\in\` + name}, "type \"%~1\" || exit /b 1\r\n")
		want := `cmd.exe /d /e:on /v:off /s /c ""C:\R&D\import.bat" "D:\in\` + name + `" "--in=D:\in\` + name + `""`
		if got != want || err != nil {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}

func TestCmdGetsTheOperatorsWordsAsText(t *testing.T) {
	got, err := Line{}.cmdLine([]string{"copy", "/y", "", `D:\a b\`, `D:\out\%RELAY_NAME%`, `say "a&b"`}, Paths{Input: `D:\in\a`}, "")
	if want := `cmd.exe /d /e:on /v:off /s /c "copy /y "" "D:\a b\\" "D:\out\%RELAY_NAME%" "say ""a&b""""`; got != want || err != nil {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

func TestNameThatCmdWouldChangeIsRejected(t *testing.T) {
	for _, c := range []struct {
		command, script, name string
		isRejected            bool
	}{
		{"a.bat {}", "", "100%.csv", true},
		{"a.bat {}", "", "%PATH%.csv", true},
		{"echo %relay_name%", "", "%PATH%.csv", true},
		{"a.bat", "call b.bat", "%PATH%^!.csv", false}, // the file is the standard input
		{"a.bat {}", "@CALL :read %1", "a^b.csv", true},
		{"a.bat {}", "call:read %1", "a^b.csv", true},
		{"call a.bat {}", "", "a^b.csv", true},
		{"a.bat {}", "setlocal EnableDelayedExpansion\r\n", "a!b!.csv", true},
		{"a.bat {}", "type %1|sort", "a!b!.csv", true},
		{"a.bat {}", "for /f %%l in ('type %1') do echo %%l", "a^b.csv", true},
		{"a.bat {}", "call b.bat %1", "R&D.csv", false},
		{"a.cmd {}", "recall.exe %1 || restart.cmd", "a^b!.csv", false},
	} {
		_, err := Line{}.cmdLine(strings.Fields(c.command), Paths{Input: `D:\in\` + c.name}, c.script)
		if errors.Is(err, ErrUnsafeName) != c.isRejected {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestWindowsCommandThatWouldRunANameIsRejected(t *testing.T) {
	for command, isAccepted := range map[string]bool{ // commas separate the arguments
		`import.exe,a "b" | c,{}`:                    true,
		`import.bat,{}`:                              true,
		`import.BAT. ,",{}`:                          false,
		`import.cmd,a` + "\n" + `,{}`:                false,
		`cmd,/c,type,{}`:                             true,
		`C:\Windows\System32\CMD.EXE,/D,/C,type,{}`:  true,
		`cmd,/c,copy,{},D:\out\%RELAY_NAME%`:         true,
		`cmd,/c,sort | more`:                         true,
		`cmd,/c,echo %RELAY_NAME%`:                   false,
		`cmd,/v:on,/c,type,{}`:                       false,
		`cmd,/k,type,{}`:                             false,
		`cmd,/ctype,{}`:                              false,
		`cmd,/c,type,{},|,sort`:                      false,
		`cmd,/c,type,{},2>nul`:                       false,
		`cmd,/c,start,,a b.bat,{}`:                   false,
		`cmd,/c,cmd,/c,type,{}`:                      false,
		`powershell,-NoProfile,-File,import.ps1,{}`:  true,
		`pwsh.exe,-ep,Bypass,-f,import.ps1,-Path,{}`: true,
		`powershell,-Command,Import $env:RELAY_NAME`: true,
		`powershell,-Command,Get-Content,{}`:         false,
		`powershell,-c,Import,-File,a,{}`:            false,
		`powershell,Get-Content,{}`:                  false,
		`powershell,Import,-File,{}`:                 false,
		`powershell,Import,-File,a,{}`:               false,
		`powershell,.\import.ps1,-File,a.ps1,{}`:     false,
		`cmd,/c,PowerShell.exe,-Command,Get-Item,{}`: false,
	} {
		if err := (Line{Words: strings.Split(command, ",")}).checkOnWindows(); (err == nil) != isAccepted {
			t.Errorf("%q: got %v", command, err)
		}
	}
}

func TestBracesThatPowerShellHasReplacedAreRefused(t *testing.T) {
	for line, want := range map[string]bool{
		"import -encodedCommand -inputFormat xml -outputFormat text":        true,
		"import -encodedCommand  -inputFormat xml -outputFormat xml":        true, // with an empty argument
		"import -encodedCommand --fast -inputFormat xml -outputFormat text": true,
		"import -inputFormat xml {}":                                        false,
		"pwsh -encodedCommand bABzAA==":                                     false,
		"pwsh -EncodedCommand bABzAA== -inputFormat xml":                    false,
	} {
		if err := (Line{Words: strings.Split(line, " ")}).Validate(); errors.Is(err, errScriptBlock) != want {
			t.Errorf("%s: got %v", line, err)
		}
	}
}
