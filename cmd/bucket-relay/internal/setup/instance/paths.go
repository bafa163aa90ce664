package instance

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

var (
	// embeddedPath matches an absolute path inside an argument, such as the script of sh -c.
	embeddedPath = regexp.MustCompile(`"(/[^"$]*)|'(/[^']*)|(?:^|[\s=<>@]|(?:^|\s)-[A-Za-z]|file://)(/[^\s"'$;|&<>()]*)`)
	// scriptWord matches a word of a script, or the value of a flag.
	scriptWord = regexp.MustCompile(`[^\s"'=@;|&<>()]+`)
	// valuePrefix matches the text before a path in -tDIRECTORY and in curl's @FILE.
	valuePrefix = regexp.MustCompile(`^(-[A-Za-z]|@)`)
	// systemPath matches the paths that an argument never opens as files. Many are not meant as paths, as in `tr / _`.
	systemPath = regexp.MustCompile(`^/(etc|usr|var|var/lib|run|home|(dev|proc|sys)(/.*)?)?$`)
	// secretPath matches the directories with the secrets of the node or of all instances.
	secretPath = regexp.MustCompile(`^(/etc/bucket-relay(/each|/fetch|/work)?|/var/lib/bucket-relay(-work|/.*)?)$`)
)

// Open opens the sandbox for an existing path, and returns the absolute path. It changes no permission.
func (p *Plan) Open(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	info, err := safepath.Stat(path)
	if err != nil {
		return "", err
	}
	target, err := safepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	if secretPath.MatchString(target) {
		return "", fmt.Errorf("the service cannot use %s, because that directory is reserved for the node and its secrets; choose another path", path)
	}
	if leadsToSecrets(path, target) {
		return "", fmt.Errorf("%s is a link to %s, which may hold secrets; if the service needs that path, name it directly", path, target)
	}
	if strings.HasPrefix(target+"/", p.Dir()+"/") {
		return path, nil
	}
	if p.Settings.IsStage && strings.HasPrefix(target, service.ConfigDir+"/") {
		return "", fmt.Errorf("a stage cannot use %s, because %s has the network key; choose another path", path, service.ConfigDir)
	}
	// An opened file is a mount, which hides a later replacement. Most files are only read, and need none.
	isWritable := (info.IsDir() || p.mayWrite(target)) && !strings.HasPrefix(target, service.ConfigDir+"/")
	named := path
	if isWritable && info.Mode().IsRegular() { // after a rotation, the command would write to the removed file
		named = directoryOf(path)
		target = directoryOf(target)
	}
	for _, name := range []string{named, target} {
		isHidden := service.IsHiddenFromInstances(name)
		if isWritable && (isHidden || name == target) {
			p.Settings.Writable = appendNew(p.Settings.Writable, name)
		} else if isHidden {
			p.Settings.Readable = appendNew(p.Settings.Readable, name)
		}
	}
	return path, nil
}

// leadsToSecrets reports whether a link enters the configuration directory. The service's user owns the credentials
// of all instances, so safepath follows that user's links to them.
func leadsToSecrets(path, target string) bool {
	const prefix = service.ConfigDir + "/"
	return strings.HasPrefix(target, prefix) && !strings.HasPrefix(path, prefix)
}

// directoryOf returns the directory of a file, or the file itself if the directory must stay closed.
func directoryOf(file string) string {
	dir := filepath.Dir(file)
	if systemPath.MatchString(dir) || secretPath.MatchString(dir) {
		return file
	}
	return dir
}

// Require is like Open for a path that the service must be able to read.
func (p *Plan) Require(path string) (string, error) {
	path, err := p.Open(path)
	if err == nil {
		p.Needed = appendNew(p.Needed, path)
		p.noteMountedFile(path)
	}
	return path, err
}

// mayWrite reports whether a file is data that the service's user may change. It ignores the file's ancestors.
func (p *Plan) mayWrite(path string) (may bool) {
	user := p.definition.User
	_ = perm.WithFile(path, func(f *os.File, info fs.FileInfo) error { // a socket cannot be opened, and needs no writable mount
		acl, err := perm.ReadAccess(f, info.Mode())
		uid, gid := perm.IDs(info)
		isProgram := info.Mode()&0o100 != 0
		may = !isProgram && (uid == user.UID || acl.RightsOf(user, uint32(gid))&perm.Write != 0)
		return err
	})
	return may
}

// OpenCommand opens the program and the paths that a command names. It returns the command in a form that needs neither
// the caller's PATH nor the caller's working directory.
func (p *Plan) OpenCommand(command []string) ([]string, error) {
	p.Settings.RunsCommand = true
	program, err := exec.LookPath(command[0])
	if err != nil {
		return nil, err
	}
	program, err = p.Open(program)
	if err != nil {
		return nil, err
	}
	p.noteProgram(program)
	resolved := []string{program}
	for _, arg := range command[1:] {
		arg, err := p.openArgument(arg)
		if err != nil {
			return nil, err
		}
		resolved = append(resolved, arg)
	}
	return resolved, p.openVariables()
}

// noteProgram adds the consequences of a program's place and owner to the notes.
func (p *Plan) noteProgram(path string) {
	p.noteMountedFile(path)
	if owner := perm.OwnerOf(path); owner.UID > 0 && owner.UID != p.definition.User.UID {
		p.Notes = append(p.Notes, fmt.Sprintf("%s belongs to %s, who can therefore run any command as %s", path, owner.Name, p.definition.User.Name))
	}
}

// noteMountedFile adds a note if a file has a mount of its own, which keeps the old version after an editor replaces it.
func (p *Plan) noteMountedFile(path string) {
	if isDir := exists(path + "/"); !isDir && slices.Contains(p.Settings.Readable, path) {
		p.Notes = appendNew(p.Notes, fmt.Sprintf("after a change of %s, run: sudo systemctl restart %s", path, p.Unit()))
	}
}

// openVariables opens the variables' values that are paths, and makes them absolute. Lists such as PATH open nothing.
func (p *Plan) openVariables() error {
	for _, name := range slices.Sorted(maps.Keys(p.Variables)) {
		value := p.Variables[name]
		err := p.openDevicesIn(value)
		switch {
		case err != nil:
		case strings.Contains(value, ":"):
		case IsRelativePath(value):
			p.Variables[name], err = p.openRelative(value)
		case filepath.IsAbs(value):
			err = p.openNearest(value)
		}
		if err != nil {
			return fmt.Errorf("--env %s: %w", name, err)
		}
	}
	return nil
}

func (p *Plan) openArgument(arg string) (string, error) {
	if err := p.openDevicesIn(arg); err != nil {
		return "", err
	}
	value := valueOf(arg)
	isOneWord := exists(value) || scriptWord.FindString(value) == value
	switch {
	case isOneWord && IsRelativePath(value):
		path, err := p.openRelative(value)
		return strings.TrimSuffix(arg, value) + path, err
	case !exists(value):
		return arg, errors.Join(checkNoRelativePath(arg), p.openEmbedded(arg))
	case !filepath.IsAbs(value): // it may be a subcommand, or the filter in `jq .`
		p.Notes = append(p.Notes, fmt.Sprintf("the service has another working directory; if %s is meant as a path, repeat the command with ./%[1]s", value))
		return arg, nil
	case systemPath.MatchString(filepath.Clean(value)):
		return arg, nil
	}
	return arg, p.openUnlessDevice(value, p.Require)
}

// valueOf returns an argument without a prefix such as --to=, -t or @.
func valueOf(arg string) string {
	if exists(arg) {
		return arg
	}
	if name, value, ok := strings.Cut(arg, "="); ok && scriptWord.FindString(name) == name {
		arg = value
	}
	if value := valuePrefix.ReplaceAllString(arg, ""); IsRelativePath(value) {
		return value
	}
	return arg
}

// IsRelativePath reports whether [Plan.OpenCommand] takes a word for a path in the caller's working directory: it has a
// slash and begins with a directory there, or it is the name of a file there and has an extension.
func IsRelativePath(word string) bool {
	if first, _, hasSlash := strings.Cut(word, "/"); hasSlash {
		return first != "" && exists(first+"/")
	}
	return strings.Trim(word, ".") != "" && strings.Contains(word, ".") && exists(word)
}

// openRelative opens a relative path that need not exist yet, and returns the absolute path.
func (p *Plan) openRelative(relative string) (string, error) {
	path, err := filepath.Abs(relative)
	if err != nil {
		return "", err
	}
	if exists(path) && !systemPath.MatchString(path) {
		err = p.openUnlessDevice(path, p.Require)
	} else {
		p.Notes = append(p.Notes, fmt.Sprintf("the service has another working directory, so it gets %s in place of %s", path, relative))
		err = errors.Join(p.openDevicesIn(path), p.openNearest(path))
	}
	if strings.HasSuffix(relative, "/") {
		path += "/"
	}
	return path, err
}

// checkNoRelativePath rejects a script with a relative path, unless the script changes its directory first. Replacing
// the path would need the quoting rules of the script's language.
func checkNoRelativePath(script string) error {
	for _, word := range scriptWord.FindAllString(embeddedPath.ReplaceAllString(script, " "), -1) {
		if word == "cd" {
			break
		}
		if IsRelativePath(word) {
			return fmt.Errorf("the service has another working directory, and would not find %s; use an absolute path, or put the command into a script", word)
		}
	}
	return nil
}

// openEmbedded opens the absolute paths in a text.
func (p *Plan) openEmbedded(text string) (err error) {
	var paths []string
	for _, match := range embeddedPath.FindAllStringSubmatch(text, -1) {
		paths = append(paths, strings.Join(match[1:], ""))
	}
	if filepath.IsAbs(text) && exists(filepath.Dir(text)) && strings.Contains(filepath.Dir(text), " ") {
		paths = []string{text}
	}
	for _, path := range paths {
		err = errors.Join(err, p.openNearest(path))
	}
	return err
}

// openNearest opens an absolute path, or its nearest existing ancestor.
func (p *Plan) openNearest(path string) error {
	path = filepath.Clean(path)
	if !systemPath.MatchString(path) && exists(path) {
		return p.openUnlessDevice(path, p.Open)
	}
	for !exists(path) && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	if systemPath.MatchString(path) {
		return nil
	}
	_, err := p.Open(path)
	return err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func appendNew(list []string, item string) []string {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}
