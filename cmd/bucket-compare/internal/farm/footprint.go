//go:build linux

package farm

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

// footprintHead names the moment, and then the cells of [member.footprint].
var footprintHead = []string{
	"The member", "Inboxes of the pool", "Sites", "Metric series", "Memory", "Data directory", "of that, history", "`.relay` directories",
}

// footprint measures the state of the member.
func (m *member) footprint() ([]string, error) {
	pool, err := m.pool()
	if err != nil {
		return nil, err
	}
	sites, err := m.countSites()
	if err != nil {
		return nil, err
	}
	metrics, err := m.scrape()
	if err != nil {
		return nil, err
	}
	resident, err := m.node.residentBytes()
	if err != nil {
		return nil, err
	}
	return []string{
		fmt.Sprint(len(pool)),
		fmt.Sprint(sites),
		fmt.Sprint(countSeries(metrics)),
		harness.FormatSize(resident),
		harness.FormatSize(treeSize(m.Path("member", "data"))),
		harness.FormatSize(treeSize(m.Path("member", "data", "history"))),
		harness.FormatSize(treeSize(m.Path(jobsDir, ".relay")) + treeSize(m.Path(resultsDir, ".relay"))),
	}, nil
}

func (m *member) countSites() (int, error) {
	text, err := m.query("sites", "--all", "--json")
	if err != nil {
		return 0, err
	}
	var list struct{ Sites []struct{} }
	err = json.Unmarshal([]byte(text), &list)
	return len(list.Sites), err
}

// scrape returns the member's metrics. It does not verify the certificate, because the member is the trial's own.
func (m *member) scrape() (string, error) {
	token, err := m.query("token", "new", "--read")
	if err != nil {
		return "", err
	}
	return m.Output("curl", m.Command(m.senderHost, "curl", "--silent", "--show-error", "--fail", "--insecure",
		"--oauth2-bearer", token, "https://"+m.address(httpPort)+"/metrics"))
}

// countSeries counts the samples in the text format of Prometheus.
func countSeries(metrics string) int {
	var series int
	for line := range strings.Lines(metrics) {
		if strings.TrimSpace(line) != "" && !strings.HasPrefix(line, "#") {
			series++
		}
	}
	return series
}

// treeSize returns the bytes of all files and directories in a tree. It skips entries that vanish meanwhile.
func treeSize(root string) int64 {
	var size int64
	_ = filepath.WalkDir(root, func(_ string, entry fs.DirEntry, err error) error { // the function never fails
		if err != nil {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}
