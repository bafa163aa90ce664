//go:build linux

package harness

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// Program is an executable whose version appears below the tables.
type Program struct{ Title, Path string }

// Rsync lists the programs for rsync over ssh.
var Rsync = []Program{{"rsync", "rsync"}, {"OpenSSH", "ssh"}}

// versionPattern matches the versions of all programs. The relay's version can be any word.
const versionPattern = `(?:^bucket-relay |^GNU parallel |OpenSSH_| version | v)([^\s,]+)`

// Versions runs the programs on a host, and returns their titles with their versions, without duplicates.
// It fails if a program is missing.
func Versions(ctx context.Context, host Host, programs []Program) ([]string, error) {
	var versions []string
	for _, p := range programs {
		flag := "--version"
		if p.Path == "ssh" {
			flag = "-V"
		}
		out, err := host.Command(ctx, p.Path, flag).CombinedOutput()
		if err != nil && len(out) > 0 {
			err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p.Title, err)
		}
		if version := p.Title + " " + Find(out, versionPattern); !slices.Contains(versions, version) {
			versions = append(versions, version)
		}
	}
	return versions, nil
}

// DescribeSetup says how often, when, where and with which versions the tables were measured. It omits the final
// full stop.
func DescribeSetup(runs int, begun time.Time, versions []string) string {
	cpu, _ := os.ReadFile("/proc/cpuinfo") // an unreadable file is reported as unknown
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	repeats := "One run"
	if runs > 1 {
		repeats = fmt.Sprintf("Median of %d runs", runs)
	}
	return fmt.Sprintf("%s. Measured on %s in %v with %s, %d cores, %s, Linux %s", repeats, begun.Format(time.DateOnly),
		time.Since(begun).Round(time.Second), strings.Join(versions, ", "), runtime.NumCPU(),
		Find(cpu, `model name\s*: (.+)`), Find(kernel, `(.+)`))
}

// PrintTable prints a Markdown table after an empty line. The columns head[from:to] have figures, and are aligned right.
func PrintTable(w io.Writer, head []string, rows [][]string, from, to int) {
	rule := strings.Repeat("---|", from) + strings.Repeat("--:|", to-from) + strings.Repeat("---|", len(head)-to)
	fmt.Fprintf(w, "\n| %s |\n|%s\n", strings.Join(head, " | "), rule)
	for _, row := range rows {
		fmt.Fprintf(w, "| %s |\n", strings.Join(row, " | "))
	}
}

// Median returns the median of at least one value.
func Median[T time.Duration | float64](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// FormatSize formats a number of bytes with up to four digits and a binary unit.
func FormatSize(size int64) string {
	switch {
	case size >= 1<<30:
		return fmt.Sprintf("%.4g GiB", float64(size)/(1<<30))
	case size >= 1<<20:
		return fmt.Sprintf("%.4g MiB", float64(size)/(1<<20))
	}
	return fmt.Sprintf("%.4g KiB", float64(size)/(1<<10))
}

// Find returns the first group of the first match of pattern, or "unknown".
func Find(text []byte, pattern string) string {
	if match := regexp.MustCompile(pattern).FindSubmatch(text); match != nil {
		return string(match[1])
	}
	return "unknown"
}
