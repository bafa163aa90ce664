package config

import (
	"errors"
	"os"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// probeTimeout is how long LoadForStart waits for the disks of the configured directories.
const probeTimeout = 5 * time.Second

// strictProbeTimeout is the same for Load. It lets a sleeping disk spin up, because Load then fails.
const strictProbeTimeout = 30 * time.Second

// A fault is a problem that comes from the state of an outbox, inbox or archive, not from the text of the
// configuration. A disk or any user of the directory can cause one, so it must not keep the node from starting.

// LoadForStart is like [Load], but tolerates the faults of directories, which [Config.CheckDirectory] then
// reports. [Config.Again] tolerates them too, except for a directory that the reload adds.
//
// The exception is a node that has never opened a directory and can use none. Its configuration is most likely wrong.
func LoadForStart(path string, env func(string) string, flags Overrides) (Config, error) {
	var first []string // the directories at the start
	started := false
	return load(path, env, flags, func(c Config, faulty []string) bool {
		known := c.OpenedDirs()
		if started {
			return !slices.ContainsFunc(faulty, func(dir string) bool { return !known[dir] && !slices.Contains(first, dir) })
		}
		first = c.spoolPaths()
		started = true
		return len(known) > 0 || slices.ContainsFunc(first, func(dir string) bool { return !slices.Contains(faulty, dir) })
	})
}

// tolerance reports whether a configuration is usable although the given directories have faults.
type tolerance func(c Config, faulty []string) bool

// deferFaults returns nil and records the faulty directories if all problems are tolerable faults. Otherwise it
// returns the problems.
func (c *Config) deferFaults(ps Problems, tolerates tolerance) Problems {
	var faulty []string
	for _, p := range ps {
		if p.stops == [2]string{} {
			return ps
		}
		faulty = append(faulty, p.stops[:]...)
	}
	faulty = slices.DeleteFunc(faulty, func(dir string) bool { return dir == "" })
	if tolerates == nil || !tolerates(*c, faulty) {
		return ps
	}
	c.source.faulty = faulty
	return nil
}

// CheckDirectory returns a *spool.RemedyError while a directory that had a fault at LoadForStart must not be
// opened.
func (c Config) CheckDirectory(path string) error {
	if !slices.Contains(c.source.faulty, path) {
		return nil
	}
	var ps Problems
	c.checkDirectories(&ps)
	c.checkArchives(&ps)
	c.checkExcludeFiles(&ps)
	for _, p := range ps {
		if slices.Contains(p.stops[:], path) {
			return &spool.RemedyError{Err: errors.New(p.Message), Remedy: p.RemedyText()}
		}
	}
	return nil
}

// markFaults marks the problems from the given index on as faults that stop one or two directories.
func (ps Problems) markFaults(from int, stops ...string) {
	for i := from; i < len(ps); i++ {
		copy(ps[i].stops[:], stops)
	}
}

// asWritten returns the directory as the configuration alone describes it, without symbolic links or mounts.
func (u Directory) asWritten() Directory {
	u.Resolved = u.Path
	u.ancestors = lexical(u.Path).ancestors
	return u
}

// stoppedByCollision returns the directories that a collision stops, or none if the configuration itself has
// the collision. A directory that the node has used continues if a symbolic link leads the other one to it.
func stoppedByCollision(u, v Directory, known map[string]bool) (stops []string) {
	if message, _ := collision(u.asWritten(), v.asWritten()); message != "" {
		return nil
	}
	for _, pair := range [][2]Directory{{u, v}, {v, u}} {
		one, other := pair[0], pair[1]
		continues := known[one.Path] && one.Resolved == one.Path && other.Resolved != other.Path && other.Role != RoleDataDir
		if one.Role != RoleDataDir && !continues {
			stops = append(stops, one.Path)
		}
	}
	return stops
}

// spoolPaths lists the outboxes, inboxes and archives without accessing them.
func (c Config) spoolPaths() []string {
	paths := []string{c.Managed.Archive}
	for _, u := range c.Uploaders {
		paths = append(paths, u.ListedSpool(), u.Copy, u.ListedArchive())
	}
	for _, col := range c.Collectors {
		paths = append(paths, col.Spool)
	}
	return slices.DeleteFunc(paths, func(path string) bool { return path == "" })
}

// probes has a channel for each directory, which is closed when its disk has responded.
type probes map[string]chan struct{}

// probeDirectories accesses all directories, and waits at most limit. A system call on a hung disk cannot
// be interrupted, so its goroutine stays until the disk responds.
func (c Config) probeDirectories(limit time.Duration) probes {
	all := probes{}
	for _, path := range c.spoolPaths() {
		done := make(chan struct{})
		all[path] = done
		go func() {
			defer close(done)
			_, _ = os.Stat(path)      // checkDirectories reports errors
			_, _ = disk.SpaceAt(path) // a network file system answers Stat from its cache
		}()
	}
	timeout := time.After(limit)
	for _, done := range all {
		select {
		case <-done:
		case <-timeout:
			return all
		}
	}
	return all
}

// HungDirs returns the directories whose disk has not responded since LoadForStart or [Draft.Load].
func (c Config) HungDirs() []string {
	return slices.DeleteFunc(c.spoolPaths(), func(path string) bool { return !c.source.probes.isHung(path) })
}

// isHung reports whether the disk of a directory has not responded to its probe yet.
func (p probes) isHung(path string) bool {
	done, ok := p[path]
	select {
	case <-done:
		return false
	default:
		return ok
	}
}
