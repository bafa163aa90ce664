package bench

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Machine describes the machine that was measured. Unknown values are empty.
type Machine struct {
	Cores      int    `json:"cores"`
	CPU        string `json:"cpu"`
	Memory     int64  `json:"memory_bytes,omitempty"`
	Kernel     string `json:"kernel"`
	Platform   string `json:"platform"` // such as linux/amd64
	Go         string `json:"go"`
	Dir        string `json:"dir"`         // where the files were
	FileSystem string `json:"file_system"` // such as "ext4 on /dev/vda"
}

// thisMachine describes the machine and the file system of dir.
func thisMachine(dir string) Machine {
	m := Machine{
		Cores:      runtime.NumCPU(),
		Kernel:     outputOf("uname", "-sr"),
		Platform:   runtime.GOOS + "/" + runtime.GOARCH,
		Go:         runtime.Version(),
		Dir:        dir,
		FileSystem: fileSystemOf(dir),
	}
	if runtime.GOOS == "darwin" {
		m.CPU = outputOf("sysctl", "-n", "machdep.cpu.brand_string")
		_, _ = fmt.Sscan(outputOf("sysctl", "-n", "hw.memsize"), &m.Memory)
		return m
	}
	cpus, _ := os.ReadFile("/proc/cpuinfo")
	_, model, _ := strings.Cut(string(cpus), "model name\t: ")
	m.CPU, _, _ = strings.Cut(model, "\n")
	memory, _ := os.ReadFile("/proc/meminfo")
	_, _ = fmt.Sscanf(string(memory), "MemTotal: %d kB", &m.Memory)
	m.Memory <<= 10
	return m
}

// warnings returns the properties of the file system that make the results unrepresentative.
func (m Machine) warnings() []string {
	switch {
	case strings.HasPrefix(m.FileSystem, "tmpfs"), strings.HasPrefix(m.FileSystem, "ramfs"):
		return []string{m.Dir + " is in memory, so the results do not apply to a disk; select a disk with --dir"}
	case strings.HasPrefix(m.FileSystem, noJournal):
		return []string{noJournal + " creates files slowly for a minute after many were removed; use --ext4 to measure on an image with a journal"}
	}
	return nil
}

// outputOf returns a program's output, or "" if the program is not installed.
func outputOf(program string, args ...string) string {
	out, _ := exec.Command(program, args...).Output()
	return strings.TrimSpace(string(out))
}

const noJournal = "ext4 without a journal"

// fileSystemOf describes the file system that contains dir.
func fileSystemOf(dir string) string {
	found := strings.Fields(outputOf("findmnt", "--noheadings", "--output", "FSTYPE,SOURCE,MAJ:MIN", "--target", dir))
	if len(found) != 3 {
		return ""
	}
	// The journal is named after the kernel's name for the device, which may differ from the mount's
	// source.
	device, err := filepath.EvalSymlinks("/sys/dev/block/" + found[2])
	journals, _ := filepath.Glob("/proc/fs/jbd2/" + filepath.Base(device) + "-*")
	if found[0] == "ext4" && err == nil && len(journals) == 0 {
		return noJournal + " on " + found[1]
	}
	return found[0] + " on " + found[1]
}

// checkSpace returns ErrSpace unless dir has enough free space for each workload, so that the
// benchmark never fills a disk. A workload's files are removed before the next workload starts.
func checkSpace(dir string, workloads []Workload) error {
	d, err := disk.Open(dir)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	space, err := d.Space()
	if err != nil {
		return err
	}
	for _, w := range workloads {
		copies := int64(2)
		if w.prefilled() { // the relay removes each source as its copy arrives
			copies = 1
		}
		// A file occupies whole blocks, plus about a kilobyte in directories, the ledger and the logs.
		if need := copies*int64(w.Files)*(w.FileBytes+5<<10) + 64<<20; need > space.FreeBytes {
			return fmt.Errorf("%w: workload %s needs %d MiB on %s, which has %d MiB free; select another disk with --dir, use a larger image, or reduce the workload with --scale, --workload or --quick",
				ErrSpace, w.Name, need>>20, dir, space.FreeBytes>>20)
		}
	}
	return nil
}
