package importer

import (
	"bytes"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// timeLimit is what a configuration may take to be loaded and asked.
const timeLimit = 30 * time.Second

// maxOutputBytes is what it may print meanwhile, in bytes.
const maxOutputBytes = 64 << 20

//go:embed probe
var probe embed.FS

// request is what the programs of probe are asked; see probe/request.js.
type request struct {
	File  string   `json:"file"`
	Names []string `json:"names"` // nil for what it says and decides, empty for the code alone
}

// program is a configuration of the original. Values have the type that they have there.
type program struct {
	File          string         `json:"-"`    // as it was named
	Kind          string         `json:"kind"` // uploader, collector, network, static, or "" for none of them
	Keys          []string       `json:"keys"` // all that it has, those of network: with "network." in front
	Spool         string         `json:"spool"`
	Relative      bool           `json:"relative"` // the spool was; it is absolute by now
	MaxConn       any            `json:"max_conn"`
	CronTime      any            `json:"cron_time"`
	ID            any            `json:"id"`
	Address       any            `json:"address"`
	Port          any            `json:"port"`
	Server        map[string]any `json:"server"`
	Clusters      map[string]any `json:"clusters"`
	Network       map[string]any `json:"network"`
	Decisions     *decision      `json:"tree"`    // of an uploader
	Refused       string         `json:"refused"` // why they can't be translated
	MachineInputs []string       `json:"here"`    // what it learned of this machine, such as "variable HOME"
}

// answers are what the functions of an uploader say of names.
type answers struct {
	Answers []decision `json:"answers"` // one for each name
	Refused string     `json:"refused"` // why they are not to be trusted
	Code    []string   `json:"code"`    // filter and nexthop
}

// ask runs a configuration in Node.js and decodes the answer into to.
func runProbe(ctx context.Context, req request, to any) error {
	node, err := exec.LookPath("node")
	if err != nil {
		return errors.New("node is not in PATH: install Node.js (the package nodejs, or nodejs.org), or run the import on a machine that has it")
	}
	shown := req.File
	if req.File, err = filepath.Abs(req.File); err != nil {
		return err
	}
	input, err := json.Marshal(req)
	if err != nil {
		return err
	}
	input = fmt.Appendf(nil, "const request = %s;", input)
	for _, name := range []string{"request", "name", "operators", "main"} {
		text, err := probe.ReadFile("probe/" + name + ".js")
		if err != nil {
			return err
		}
		input = append(input, text...)
	}
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, timeLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, node, "--expose-internals", "-")
	var stdout, stderr limitedBuffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), &stdout, &stderr
	cmd.WaitDelay = time.Second // for what it may have started
	err = cmd.Run()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("%s: timed out after %s; check whether the file blocks or loops", shown, time.Since(start).Round(time.Second))
	}
	lines := strings.Split(strings.TrimSpace(stdout.String()), "\n")
	var failed struct{ Error string }
	last := []byte(lines[len(lines)-1])
	if json.Unmarshal(last, &failed) != nil {
		return fmt.Errorf("%s: Node.js returned no result (%v): %s", shown, err, firstLine(stderr.String()))
	}
	if failed.Error != "" {
		return fmt.Errorf("%s: Node.js cannot load the file: %s", shown, failed.Error)
	}
	if err := json.Unmarshal(last, to); err != nil {
		return fmt.Errorf("%s: a setting has an unexpected type: %w", shown, err)
	}
	return nil
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(s), "\n")
	return line
}

// printed keeps what a program prints, and fails when that is too much.
type limitedBuffer struct{ bytes.Buffer }

// Write implements io.Writer.
func (p *limitedBuffer) Write(b []byte) (int, error) {
	if p.Len()+len(b) > maxOutputBytes {
		return 0, errors.New("output limit exceeded")
	}
	return p.Buffer.Write(b)
}
