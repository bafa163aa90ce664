package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// section has the settings of a section of an AWS file by their names in lower case. A setting that is
// nested under s3 is called "s3.NAME".
type section map[string]string

// awsFile is the configuration file or the credentials file of the AWS CLI.
type awsFile struct {
	path     string
	sections map[string]section
	// unread says why a file that the operator has provided could not be read. It is nil for a default
	// file that does not exist.
	unread error
}

// profile is the selected profile of the AWS CLI.
type profile struct {
	name                string
	config, credentials awsFile
	settings            section // from both files; the credentials file takes precedence
	exists              bool
}

// readProfile reads both AWS files. No error quotes a value, which may be a secret.
func readProfile() (p profile, err error) {
	p.name = cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"), "default")
	p.config, err = readAWSFile("AWS_CONFIG_FILE", "config")
	if err != nil {
		return p, err
	}
	p.credentials, err = readAWSFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err != nil {
		return p, err
	}
	layers := []section{p.config.sections["profile "+p.name], p.credentials.sections[p.name]}
	if p.name == "default" {
		layers = append([]section{p.config.sections["default"]}, layers...)
	}
	p.settings = section{}
	for _, s := range layers {
		maps.Copy(p.settings, s)
		p.exists = p.exists || s != nil
	}
	return p, nil
}

// readAWSFile reads the file that a variable names, or else the one in ~/.aws. A missing file is empty.
func readAWSFile(variable, name string) (f awsFile, err error) {
	f.path = cmp.Or(os.Getenv(variable), "~/.aws/"+name)
	if rest, ok := strings.CutPrefix(f.path, "~/"); ok {
		home, err := os.UserHomeDir()
		if err != nil && os.Getenv(variable) == "" {
			return f, nil
		}
		if err == nil {
			f.path = filepath.Join(home, rest)
		}
	}
	text, err := os.ReadFile(f.path)
	switch {
	case err == nil:
		f.sections, err = parseINI(string(text))
		if err != nil {
			err = fmt.Errorf("%s is not a valid INI file: %w", f.path, err)
		}
	case os.Getenv(variable) != "" && errors.Is(err, fs.ErrNotExist):
		f.unread = fmt.Errorf("%s names %s, which does not exist", variable, f.path)
		err = nil
	case os.Getenv(variable) == "" && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)):
		// A service may be unable to enter its home directory.
		if _, statErr := os.Stat(f.path); statErr == nil {
			f.unread = fmt.Errorf("this user may not read %s", f.path)
		}
		err = nil
	}
	return f, err
}

var (
	sectionLine   = regexp.MustCompile(`^\[([^\]]+)\]`)
	settingLine   = regexp.MustCompile(`^([^=:]+?)\s*[=:]\s*(.*)$`)
	inlineComment = regexp.MustCompile(`\s[#;].*`)
)

// parseINI reads the dialect of Python's configparser, which the AWS CLI uses. Indented lines after a
// setting without a value are nested settings. Every section inherits from [DEFAULT].
func parseINI(text string) (map[string]section, error) {
	sections := map[string]section{}
	var current section
	parent, parentIndent := "", 0
	for i, raw := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		line := strings.TrimSpace(raw)
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		if header := sectionLine.FindStringSubmatch(line); header != nil {
			name := sectionName(header[1])
			if sections[name] == nil {
				sections[name] = section{}
			}
			current = sections[name]
			parent = ""
			continue
		}
		setting := settingLine.FindStringSubmatch(line)
		if setting == nil || current == nil {
			return nil, fmt.Errorf("line %d is neither a [section] nor a setting in a section", i+1)
		}
		name := strings.ToLower(setting[1])
		indent := strings.Index(raw, line)
		if parent != "" && indent > parentIndent {
			delete(current, parent)
			name = parent + "." + name
		} else {
			parent = ""
			parentIndent = indent
			if setting[2] == "" {
				parent = name
			}
		}
		current[name] = settingValue(name, setting[2])
	}
	for _, s := range sections {
		for name, value := range sections["DEFAULT"] {
			if _, ok := s[name]; !ok {
				s[name] = value
			}
		}
	}
	return sections, nil
}

// sectionName removes the quotes and extra spaces from a name such as `profile "my store"`.
func sectionName(header string) string {
	if words, ok := splitWords(header, false); ok {
		return strings.Join(words, " ")
	}
	return header
}

// settingValue removes surrounding quotes and a comment that follows a space, as the AWS SDKs do. A
// command line stays as it is.
func settingValue(name, text string) string {
	if name == "credential_process" {
		return text
	}
	text = strings.TrimSpace(inlineComment.ReplaceAllString(text, ""))
	if n := len(text); n >= 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		return text[1 : n-1]
	}
	return text
}

// splitWords splits a command line as the AWS CLI does. It returns false if a quote is not closed. On
// Windows, single quotes are ordinary characters and a backslash escapes only a double quote.
func splitWords(line string, windows bool) (words []string, ok bool) {
	var word []byte
	var quote byte
	inWord := false
	for i := 0; i < len(line); i++ {
		c := line[i]
		next := line[i+1 : min(i+2, len(line))]
		isQuote := c == '"' || (c == '\'' && !windows)
		switch {
		case c == '\\' && isEscapable(next, quote, windows):
			i++
			word = append(word, line[i])
			inWord = true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && isQuote:
			quote = c
			inWord = true
		case quote == 0 && (c == ' ' || c == '\t'):
			if inWord {
				words = append(words, string(word))
			}
			word = nil
			inWord = false
		default:
			word = append(word, c)
			inWord = true
		}
	}
	if inWord {
		words = append(words, string(word))
	}
	return words, quote == 0
}

// isEscapable reports whether a backslash escapes the next character, which is "" at the end of the line. quote is the
// open quote, or 0.
func isEscapable(next string, quote byte, windows bool) bool {
	switch {
	case quote == '\'':
		return false
	case windows:
		return next == `"`
	case quote == '"':
		return next == `"` || next == `\`
	}
	return next != ""
}
