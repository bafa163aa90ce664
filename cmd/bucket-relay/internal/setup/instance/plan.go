package instance

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/machine/service/device"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// ownPrefix begins the names of the files that belong to this package in an instance's directory.
const ownPrefix = "start-"

// Plan describes an instance as it should be.
type Plan struct {
	service.Instance
	Args      []string          // follow the word each, fetch or work
	Variables map[string]string // may hold secrets
	Settings  service.InstanceSettings
	Needed    []string // the paths that the service must be able to read
	Mentioned []string // devices on the command line, which may be mere text, as in grep /dev/sda1
	Journals  []string // directories of the service that a trial run by root may have created
	Notes     []string // for the operator

	definition  service.Definition
	credentials map[string][]byte // by file name
	findDevices func(path string) (device.Selection, error)
}

// NewPlan returns an empty plan for an instance with the given definition.
func NewPlan(i service.Instance, d service.Definition) *Plan {
	return &Plan{
		Instance:    i,
		Variables:   map[string]string{},
		Settings:    service.InstanceSettings{MountPoints: service.MountPoints(nil)},
		definition:  d,
		credentials: map[string][]byte{},
		findDevices: device.Find,
	}
}

// Store plans a file that only the service can read. It returns the path that the service must use. The name must
// be listed in ownFiles.
func (p *Plan) Store(name string, content []byte) string {
	p.credentials[ownPrefix+name] = content
	return ownPrefix + name
}

// Copy is like Store for the content of a file.
func (p *Plan) Copy(name, source string) (string, error) {
	content, err := safepath.ReadFile(source)
	if err != nil {
		return "", err
	}
	return p.Store(name, content), nil
}

// StoredPath returns the absolute path at which a plan has stored a file for an instance.
func StoredPath(i service.Instance, name string) string {
	return filepath.Join(i.Dir(), ownPrefix+name)
}

// rebootTimeout is JobTimeoutSec of reboot.target and poweroff.target, after which systemd kills all services.
const rebootTimeout = 30 * time.Minute

// NoteGrace adds a note if a reboot would not wait for the value of --grace.
func (p *Plan) NoteGrace(grace time.Duration) {
	if grace > rebootTimeout {
		p.Notes = append(p.Notes, fmt.Sprintf("systemd forces a reboot or a shutdown after %.0f minutes, whatever --grace says; "+
			"to let longer jobs finish, first run: sudo systemctl stop %s", rebootTimeout.Minutes(), p.Unit()))
	}
}

func (p *Plan) validate() error {
	for _, arg := range p.Args {
		if !fitsVariable(arg) {
			return fmt.Errorf("systemd cannot pass the argument %q, which has a control character or invalid UTF-8; put it into a script", arg)
		}
	}
	for name, value := range p.Variables {
		if !fitsVariable(value) {
			return fmt.Errorf("systemd cannot pass the variable %s, which has a control character or invalid UTF-8", name)
		}
	}
	return p.Settings.Validate()
}
