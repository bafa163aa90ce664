//go:build windows

// Command mock imitates the programs that share a Windows machine with a node. Package wine runs it.
//
//	mock hold PATH ACCESS SHARE   keep a file open until the input ends, and write each quoted line of the input to it
//	mock scan DIR DURATION        keep each new file below DIR open for a while, as a virus scanner does
//	mock list DIR                 print the files below DIR that can be read
//	mock sleep PATH               create an empty file, and then do nothing
//
// ACCESS and SHARE are values of wine.Mode. The mock prints "ok" when it is ready, and after each write.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/windows"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "mock:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 4 && args[0] == "hold":
		access, accessErr := strconv.ParseUint(args[2], 10, 32)
		share, shareErr := strconv.ParseUint(args[3], 10, 32)
		if err := errors.Join(accessErr, shareErr); err != nil {
			return err
		}
		return hold(args[1], uint32(access), uint32(share))
	case len(args) == 3 && args[0] == "scan":
		duration, err := time.ParseDuration(args[2])
		if err != nil {
			return err
		}
		scan(args[1], duration)
	case len(args) == 2 && args[0] == "list":
		return list(args[1])
	case len(args) == 2 && args[0] == "sleep":
		err := os.WriteFile(args[1], nil, 0o644)
		if err == nil {
			time.Sleep(24 * time.Hour)
		}
		return err
	}
	return fmt.Errorf("unknown arguments %q", args)
}

// open opens a file. Both access and share consist of the bits FILE_SHARE_*.
func open(path string, access, share uint32) (*os.File, error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return nil, err
	}
	rights := uint32(0)
	disposition := uint32(windows.OPEN_EXISTING)
	if access&windows.FILE_SHARE_READ != 0 {
		rights |= windows.GENERIC_READ
	}
	if access&windows.FILE_SHARE_WRITE != 0 {
		rights |= windows.GENERIC_WRITE
		disposition = windows.OPEN_ALWAYS
	}
	if access&windows.FILE_SHARE_DELETE != 0 {
		rights |= windows.DELETE
	}
	handle, err := windows.CreateFile(name, rights, share, nil, disposition, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(handle), path), nil
}

func hold(path string, access, share uint32) error {
	f, err := open(path, access, share)
	if err != nil {
		return err
	}
	fmt.Println("ok")
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		text, err := strconv.Unquote(lines.Text())
		if err != nil {
			return err
		}
		if _, err := f.WriteString(text); err != nil {
			return err
		}
		fmt.Println("ok")
	}
	// Wine reports the end of a Linux pipe with an error of its own, so only an overlong line is a failure.
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return lines.Err()
	}
	return f.Close()
}

// scan never returns.
func scan(dir string, duration time.Duration) {
	fmt.Println("ok")
	scanned := map[string]bool{}
	for range time.Tick(10 * time.Millisecond) {
		// Files and directories vanish during the walk, so errors are normal.
		_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || scanned[path] {
				return nil
			}
			if f, err := open(path, windows.FILE_SHARE_READ, windows.FILE_SHARE_READ|windows.FILE_SHARE_WRITE); err == nil {
				scanned[path] = true
				fmt.Println("held", path)
				time.AfterFunc(duration, func() { _ = f.Close() })
			}
			return nil
		})
	}
}

func list(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		if _, err := os.ReadFile(path); err == nil {
			fmt.Println(filepath.ToSlash(path[len(dir)+1:]))
		}
		return nil
	})
}
