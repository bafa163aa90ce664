//go:build linux

package farm

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

const (
	realJobs       = 20
	realInputBytes = 6 << 20
	realScript     = `xz -T1 <"$1" >"$2"`
)

// measureReal compares the times for a real program whose jobs keep a processor busy for a few seconds. The tools take turns.
func (c *Comparison) measureReal(ctx context.Context) ([][]string, error) {
	tools := []tool{workTool, parallelTool, xargsTool}
	jobs := c.scaled(realJobs)
	seconds := make([][]float64, len(tools))
	for range c.Runs {
		for i, t := range tools {
			took, err := c.timeBatch(ctx, t, workload{script: realScript, input: readings, check: checkCompressed}, 0, jobs)
			if err != nil {
				return nil, err
			}
			seconds[i] = append(seconds[i], took.Seconds())
		}
	}
	local := harness.Median(seconds[len(tools)-1])
	var rows [][]string
	for i, t := range tools {
		took := harness.Median(seconds[i])
		title := fmt.Sprintf("%d jobs of `xz` on %s each", jobs, harness.FormatSize(realInputBytes))
		rows = append(rows, []string{title, t.title, fmt.Sprintf("%.1f s", took), fmt.Sprintf("%.2f times `xargs`", took/local)})
	}
	return rows, nil
}

// readings returns a table in CSV. It is the same for all tools, and only its first column depends on the job.
func readings(job string) string {
	random := rand.New(rand.NewPCG(1, 2))
	var text strings.Builder
	for at := time.Unix(0, 0).UTC(); text.Len() < realInputBytes; at = at.Add(time.Second) {
		fmt.Fprintf(&text, "%s,%s,sensor-%d,%.2f\n", job, at.Format(time.RFC3339), random.IntN(100), 20+random.NormFloat64())
	}
	return text.String()[:realInputBytes]
}

func checkCompressed(b *testbed, job, resultPath string) (isCorrect bool, _ error) {
	text, err := b.Command(b.senderHost, "xz", "--decompress", "--stdout", resultPath).Output()
	return string(text) == readings(job), err
}
