package service

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// ForReading returns the unit as it applies to a directory that the node only reads.
func (u *Unit) ForReading() *Unit {
	reading := *u
	reading.bound = slices.Concat(u.bound, u.boundReadOnly)
	return &reading
}

// copiedSettings returns the lines that let the service read the copied directories, and no more. A directory that is visible
// and read-only anyway gets no line, because that would keep its disk mounted.
func (s Settings) copiedSettings(opened []string) (lines []string) {
	for _, dir := range s.Copied {
		switch {
		case parentOf(dir, s.Dirs) != "": // it is in an inbox or archive
		case IsPrivate(dir):
			lines = append(lines, bindSettings("BindReadOnlyPaths=", dir)...)
		case parentOf(dir, append([]string{packagedDir}, opened...)) != "":
			lines = append(lines, "ReadOnlyPaths="+unitWord("-"+dir))
			lines = append(lines, s.reopenedBelow(dir)...)
		}
	}
	return lines
}

// reopenedBelow keeps the node's own directories writable in a directory that is copied without its subdirectories.
func (s Settings) reopenedBelow(copied string) (lines []string) {
	for _, dir := range append([]string{s.DataDir}, s.Dirs...) {
		if dir != "" && parentOf(dir, []string{copied}) != "" {
			lines = append(lines, "ReadWritePaths="+unitWord("-"+dir))
		}
	}
	return lines
}

// A copied directory is one whose files the node only reads. Where the sandbox hides a directory, such as /home or
// /tmp, the service sees a copied directory in it through a bind mount. That mount keeps showing the directory that
// was there at the start, so it must be renewed when another directory takes the path.

const rebindInterval = 2 * time.Second

// RebindCopied lets the running node see the copied directories that are replaced, mounted or created in the hidden
// parts of its sandbox. It returns when ctx ends, or at once if the unit has no such directory. It needs root.
// log must be safe for concurrent use.
func (u *Unit) RebindCopied(ctx context.Context, log io.Writer) error {
	dirs := u.rebindable()
	if len(dirs) == 0 {
		return nil
	}
	pid, err := output(ctx, "systemctl", "show", "--value", "--property=MainPID", unitName)
	if err != nil || pid == "0" {
		return err
	}
	proc, err := safepath.OpenDir("/proc/" + pid) // unlike the id, it never stands for another process
	if err != nil {
		return err
	}
	var loops sync.WaitGroup
	for _, dir := range dirs { // a hung share must not delay the other directories
		loops.Go(func() { rebindLoop(ctx, proc, dir, log) })
	}
	loops.Wait()
	return proc.Close()
}

func rebindLoop(ctx context.Context, proc *os.File, dir string, log io.Writer) {
	hasFailed := false
	for await.Sleep(ctx, rebindInterval) {
		hasChanged, err := mount.Rebind(proc, dir)
		if hasChanged {
			fmt.Fprintf(log, "the service now sees the new directory %s\n", dir)
		}
		if err != nil && !hasFailed { // the node reports the directory with a remedy
			fmt.Fprintf(log, "warning: cannot open %s for the running service: %v\n", dir, err)
		}
		hasFailed = err != nil
	}
}

// rebindable returns the outermost copied directories that the drop-in mounts into a hidden directory. It omits a
// directory that overlaps with another path of the sandbox, because a new mount would undo the setting for that path.
func (u *Unit) rebindable() (dirs []string) {
	var copied []string
	others := slices.Concat(u.bound, u.covered, u.inaccessible)
	for _, dir := range u.boundReadOnly {
		if slices.Contains(u.optional, dir) && !slices.Contains(u.Closed, dir) {
			copied = append(copied, dir)
		} else {
			others = append(others, dir)
		}
	}
	others = slices.DeleteFunc(others, func(dir string) bool { // the new mount also shows a former outbox in it
		return slices.Contains(u.Closed, dir) && parentOf(dir, copied) != ""
	})
	for _, dir := range copied {
		containsOther := slices.ContainsFunc(others, func(other string) bool { return parentOf(other, []string{dir}) != "" })
		overlaps := containsOther || parentOf(dir, others) != ""
		if u.covers(dir) && parentOf(dir, copied) == dir && !overlaps {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}
