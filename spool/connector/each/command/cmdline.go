package command

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Windows passes a command line as one string, and cmd.exe parses that string as code, also to start a batch file.
// This file keeps a file's name out of the code. It is portable, so that all systems test it.
//
// Between quotes, cmd.exe reads & | < > ( ) ^ and separators as text. With /v:off, ! is text too. A path cannot contain
// a quote. Only % stays active, and a command line has no documented escape for it.

// ErrUnsafeName is returned for a file whose name a command would change or run. No retry can succeed.
var ErrUnsafeName = errors.New("the name cannot be passed safely")

// cmdOptions disable the registry's AutoRun commands and delayed expansion. /s removes only the outer quotes.
const cmdOptions = "/d /e:on /v:off /s /c"

// secondEvaluation matches the code with which cmd.exe evaluates an argument again: call, start, another cmd,
// for /f, a pipe and delayed expansion.
var secondEvaluation = regexp.MustCompile(`(?im)(?:^|[\s@(&|])(call|start|cmd(?:\.exe)?|for\s+/f|enabledelayedexpansion)(?:[\s:]|$)|[^|](\|)[^|]`)

// programName returns the lower-case name of a program without its directory and without .exe.
func programName(path string) string {
	name := strings.ToLower(path[strings.LastIndexAny(path, `\/:`)+1:])
	return strings.TrimSuffix(strings.TrimRight(name, ". "), ".exe") // Windows ignores trailing dots and spaces
}

func isCmd(path string) bool { return programName(path) == "cmd" }

func isPowerShell(path string) bool {
	return programName(path) == "powershell" || programName(path) == "pwsh"
}

func isBatchFile(path string) bool {
	return strings.HasSuffix(programName(path), ".bat") || strings.HasSuffix(programName(path), ".cmd")
}

// hasName reports whether cmd.exe gets the name of a file through an argument.
func (l Line) hasName(arg string) bool {
	return l.hasPlaceholder(arg) || strings.Contains(strings.ToUpper(arg), "%RELAY_NAME")
}

// checkOnWindows returns an error if the line would run a file's name as code.
func (l Line) checkOnWindows() error {
	command := l.Words
	last := -1
	for i, arg := range command {
		if l.hasName(arg) {
			last = i
		}
	}
	if last < 0 {
		return nil
	}
	if at := slices.IndexFunc(command[:last], isPowerShell); at >= 0 && !l.runsScriptFile(command[at+1:]) {
		return errors.New(`PowerShell would run a file name as code: pass it to a script, as in: powershell -NoProfile -File D:\Tools\import.ps1 "{}"`)
	}
	words := command
	if isCmd(command[0]) {
		words = wordsOfCmd(command)
	} else if !isBatchFile(command[0]) {
		return nil
	}
	isScript := len(words) == 1 && strings.Contains(words[0], " ")
	if len(words) == 0 || isScript || slices.ContainsFunc(words, isCmdSyntax) {
		return errors.New(`cmd would run a file name as code: use only separate words without quotes and operators, as in: cmd /c type "{}"; ` +
			`put anything else into a batch file, which reads the name as "%~1"`)
	}
	return nil
}

// runsScriptFile reports whether the arguments of PowerShell have -File SCRIPT.ps1 before any code and before the name.
func (l Line) runsScriptFile(args []string) bool {
	for i, arg := range args {
		option := strings.ToLower(strings.TrimLeft(arg, "-/"))
		switch isOption := option != "" && len(option) < len(arg); {
		case isOption && strings.HasPrefix("file", option):
			return i+1 < len(args) && strings.HasSuffix(strings.ToLower(args[i+1]), ".ps1")
		case isOption && strings.HasPrefix("command", option), l.hasName(arg), strings.HasSuffix(option, ".ps1"):
			return false
		}
	}
	return false
}

// wordsOfCmd returns the arguments after /c. It returns nil if another option differs from cmdOptions.
func wordsOfCmd(command []string) []string {
	for i, arg := range command[1:] {
		if strings.EqualFold(arg, "/c") {
			return command[i+2:]
		}
		if !slices.Contains(strings.Fields(cmdOptions), strings.ToLower(arg)) {
			break
		}
	}
	return nil
}

// isCmdSyntax reports whether a word is meant as more than text. A second cmd.exe, which start
// uses for a batch file, would remove quotes.
func isCmdSyntax(word string) bool {
	isOperator := strings.IndexAny(strings.TrimLeft(word, "012"), "&|<>") == 0
	startsCmd := isCmd(word) || strings.EqualFold(word, "start")
	return isOperator || startsCmd || strings.ContainsAny(word, "\"\r\n")
}

// cmdLine returns the command line with which cmd.exe runs the words, which are a part of the line. scripts has the content of the
// batch files among the words.
func (l Line) cmdLine(words []string, p Paths, scripts string) (string, error) {
	if slices.ContainsFunc(words, l.hasName) {
		if err := checkStaysText(p.Input+p.Result, strings.Join(words, " ")+"\n"+scripts); err != nil {
			return "", err
		}
	}
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = word
		if word == "" || strings.Trim(word, plainCmdChars) != "" { // also true for {}
			word = l.expand(strings.ReplaceAll(word, `"`, `""`), p)
			backslashes := word[len(strings.TrimRight(word, `\`)):] // a program reads \" as a quote inside the word
			quoted[i] = `"` + word + backslashes + `"`
		}
	}
	return fmt.Sprintf(`cmd.exe %s "%s"`, cmdOptions, strings.Join(quoted, " ")), nil
}

// plainCmdChars lists the characters that need no quotes. cmd.exe does not recognize its own commands and their options
// in quotes.
const plainCmdChars = `abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+.:/\`

// checkStaysText rejects a path that cmd.exe could change. A script that then misses its input may still exit with 0,
// and the input would be removed unread.
func checkStaysText(path, code string) error {
	const remedy = "move the file from .relay\\each\\dead into the inbox under another name, or leave out {} and read the standard input"
	if strings.Contains(path, "%") {
		return fmt.Errorf("%w: cmd reads the %% in its path as the start of a variable; %s", ErrUnsafeName, remedy)
	}
	at := strings.IndexAny(path, "!^")
	if at < 0 {
		return nil
	}
	if m := secondEvaluation.FindStringSubmatch(code); m != nil {
		return fmt.Errorf("%w: the command uses %q, with which cmd can change the %c in its path; %s", ErrUnsafeName, m[1]+m[2], path[at], remedy)
	}
	return nil
}

var errScriptBlock = errors.New(`PowerShell has replaced {} with -encodedCommand, so the command would not get its file: write "{}" with the quotes; ` +
	`if you meant that option, write -EncodedCommand`)

// checkScriptBlock rejects the words that PowerShell, on any system, passes in place of an unquoted {}. The command could
// succeed without its input, which would then be removed. Other arguments can stand between the words.
func checkScriptBlock(command []string) error {
	hasFormat := slices.Contains(command, "-inputFormat") || slices.Contains(command, "-outputFormat")
	if hasFormat && slices.Contains(command, "-encodedCommand") {
		return errScriptBlock
	}
	return nil
}
