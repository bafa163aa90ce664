package bench

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

func TestPrintBench(t *testing.T) {
	usage := Usage{CPUSeconds: Spread{1, 1.5, 2}, PeakRSS: Spread{32 << 20}}
	latency := Row{Workload: Workload{Name: Latency, Files: 4, FileBytes: 10}}
	latency.Relay.Seconds, latency.Relay.Latency.P99 = Spread{0.001}, Spread{0.002, 0.001, 0.2}
	report := Report{
		Version: "v1", Started: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), TookSeconds: 95, Runs: 3,
		Machine: Machine{Cores: 2, CPU: "Z80", Kernel: "6.1", Platform: "linux/amd64", Go: "go1", FileSystem: "xfs on /dev/x"},
		Rows: []Row{
			{
				Workload: Workload{Name: Small, Files: 1000, FileBytes: 1 << 10},
				Limit:    Limit{Times: Times{Seconds: Spread{1, 0.5, 0.25}}},
				Relay:    Relay{Times: Times{Seconds: Spread{4, 2, 1}}, FirstSeconds: Spread{0.005}, Uploader: usage, Collector: usage},
				Ratio:    Spread{0.25, 0.2, 0.3},
			},
			latency,
			{Workload: Workload{Name: Medium, Files: 7, FileBytes: 1 << 10}, Error: "medium, run 2: broken"},
		},
	}
	var plain, markdown bytes.Buffer
	Print(&plain, report, false)
	Print(&markdown, report, true)
	for _, want := range []string{
		"  0.50 s   2.00 s  0.25 (0.20-0.30)  500/s  5.00 ms  1.50 + 1.50 s  32 MiB + 32 MiB\n", "  FAILED  ",
		"\nlatency: p99 2.00 ms, at most -;", "\nmachine: 2 cores, Z80, 6.1, linux/amd64, go1\n", "\ndisk: xfs on /dev/x\n", "took 1m35s",
	} {
		if !strings.Contains(plain.String(), want) {
			t.Errorf("%q is not in\n%s", want, plain.String())
		}
	}
	for _, want := range []string{
		"| WORKLOAD | FILES | LIMIT | RELAY | RATIO | RATE | FIRST | CPU | PEAK RSS |\n| --- | --: |", "| small | 1000 x 1.0 KiB |", "\n- disk: xfs",
	} {
		if !strings.Contains(markdown.String(), want) {
			t.Errorf("%q is not in\n%s", want, markdown.String())
		}
	}
}
