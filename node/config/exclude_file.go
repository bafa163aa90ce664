package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// OptionExcludeFrom is the only option whose value is the path of a file.
const OptionExcludeFrom = "exclude_from"

const maxExcludeFileBytes = 1 << 20

// ExcludeFile is the value of exclude_from. It is not among [Config.Files], because it belongs to the operator: no command
// changes its owner, and a copied directory sends it like any other file.
type ExcludeFile struct {
	Path string // absolute

	rules *spool.ExcludeRules // nil until load succeeds
	err   error
}

// String returns the path, as the option has it.
func (x *ExcludeFile) String() string { return x.Path }

// load reads the file. It gives up on a disk that hangs, whose goroutine stays until the disk responds.
func (x *ExcludeFile) load() {
	done := make(chan ExcludeFile, 1)
	go func(path string) {
		rules, err := readExcludeRules(path)
		done <- ExcludeFile{path, rules, err}
	}(x.Path)
	select {
	case *x = <-done:
	case <-time.After(strictProbeTimeout):
		x.err = errors.New("its disk does not respond")
	}
}

// Rules returns the text of the rules, or "" if the file is nil or unusable.
func (x *ExcludeFile) Rules() string {
	if x == nil {
		return ""
	}
	return x.rules.String()
}

// Err returns why the file is unusable, or nil. The file may be nil.
func (x *ExcludeFile) Err() error {
	if x == nil || x.err == nil {
		return nil
	}
	return fmt.Errorf("exclude_from: cannot use %s: %w", x.Path, x.err)
}

// rulesInForce excludes everything if the file is unusable, so that no entry is sent that the file may exclude.
func (x *ExcludeFile) rulesInForce() *spool.ExcludeRules {
	if x == nil {
		return nil
	}
	if x.rules == nil {
		everything, _ := spool.ParseExcludeRules("*") // it is valid
		return everything
	}
	return x.rules
}

// content returns what a reload compares. A change of a comment reopens nothing.
func (x *ExcludeFile) content() string {
	if x == nil {
		return ""
	}
	return fmt.Sprintf("%q %v %s", x.Path, x.err, x.rules)
}

func readExcludeRules(path string) (*spool.ExcludeRules, error) {
	file, err := safepath.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return nil, Cause(err)
	}
	defer func() { _ = file.Close() }() // it was only read
	info, err := file.Stat()
	if err != nil {
		return nil, Cause(err)
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file")
	}
	text, err := io.ReadAll(io.LimitReader(file, maxExcludeFileBytes+1))
	if err != nil {
		return nil, Cause(err)
	}
	if len(text) > maxExcludeFileBytes {
		return nil, errors.New("it is larger than 1 MiB")
	}
	return spool.ParseExcludeRules(string(text))
}

// excludeFile reads only the path, so that checking an option opens no file.
func (f fileReader) excludeFile(to **ExcludeFile) decodeFunc {
	return func(n ast.Node, path string) {
		var file ExcludeFile
		f.path(&file.Path)(n, path)
		if file.Path != "" {
			*to = &file
		}
	}
}

// loadExcludeFiles reads the files of exclude_from. At the start, an unusable file is a fault that stops only its own
// directory. It makes a reload fail, so that the previous rules stay in force.
func (c *Config) loadExcludeFiles(isReload bool) (ps Problems) {
	for _, u := range c.Uploaders {
		if u.ExcludeFrom != nil {
			u.ExcludeFrom.load()
		}
	}
	c.checkExcludeFiles(&ps)
	if isReload {
		for i := range ps {
			ps[i].stops = [2]string{}
		}
	}
	return ps
}

func (c Config) checkExcludeFiles(ps *Problems) {
	remedy := message.Format("correct the file or the setting, and let the node's user read the file; a running node then needs %s", message.Run("reload").Mention())
	for i, u := range c.Uploaders {
		err := u.ExcludeFrom.Err()
		if err == nil {
			continue
		}
		at := c.At(fmt.Sprintf("uploaders[%d].%s", i, OptionExcludeFrom))
		ps.Add(at, remedy, "%v", err)
		ps.markFaults(len(*ps)-1, u.Dir())
	}
}

// checkExcludeFilePlaces rejects a file that an outbox would move away, or that a sender could replace.
func (c Config) checkExcludeFilePlaces(ps *Problems, dirs []Directory) {
	for i, u := range c.Uploaders {
		if u.ExcludeFrom == nil || u.ExcludeFrom.err != nil {
			continue
		}
		holders := holdersOf(u.ExcludeFrom.Path)
		for _, dir := range dirs {
			isSpool := dir.Role == roleOutbox || dir.Role == roleInbox
			if isSpool && slices.ContainsFunc(holders, dir.contains) {
				ps.add(c.At(fmt.Sprintf("uploaders[%d].%s", i, OptionExcludeFrom)), "move the file out of that directory",
					"exclude_from: %s is in %s %s, where it could be removed or replaced", u.ExcludeFrom.Path, dir.Role, dir.Path)
				ps.markFaults(len(*ps)-1, u.Dir())
			}
		}
	}
}
