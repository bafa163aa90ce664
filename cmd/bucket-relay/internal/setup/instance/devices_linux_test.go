package instance

import (
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/machine/service/device"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// newPlanWithDevice returns a plan for a machine that has the device /dev/stand-in, and the given links to it.
func newPlanWithDevice(links ...string) *Plan {
	const node = "/dev/stand-in"
	p := newTestPlan()
	p.findDevices = func(path string) (device.Selection, error) {
		if path == node || slices.Contains(links, path) {
			return device.Selection{Required: node, Nodes: []string{node}}, nil
		}
		return device.Find(path)
	}
	return p
}

func opensOnlyTheDevice(p *Plan) bool {
	nodes := service.DeviceNodes(p.Settings.Devices)
	return slices.Equal(nodes, []string{"/dev/stand-in"}) && len(p.Needed)+len(p.Mentioned) == 1 && p.Settings.Writable == nil
}

func TestCommandOpensTheDeviceThatItNames(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	link := dir + "/camera"
	nodetest.MustWrite(t, link, "")
	for _, arg := range []string{"/dev/stand-in", "--device=/dev/stand-in", "grab </dev/stand-in 2>/dev/null", link, "./camera", "grab <" + link} {
		p := newPlanWithDevice(link)
		if _, err := p.OpenCommand([]string{"sh", arg}); err != nil || !opensOnlyTheDevice(p) {
			t.Errorf("%q: got %+v, %v", arg, p.Settings, err)
		}
	}
	p := newPlanWithDevice()
	p.Variables["GPU"] = "vaapi:/dev/stand-in"
	if _, err := p.OpenCommand([]string{"sh"}); err != nil || !opensOnlyTheDevice(p) {
		t.Errorf("a variable: got %+v, %v", p.Settings, err)
	}
}

func TestStandardDevicesAndPlaceholdersChangeNothing(t *testing.T) {
	p, plain := newTestPlan(), service.InstanceSettings{RunsCommand: true}
	args := strings.Fields("/dev/null /dev/stdin --log=/dev/stderr /dev/fd/3 /dev/shm/x /dev --exclude=/dev/* {result} {result}-%d.pdf {result}/a")
	got, err := p.OpenCommand(append([]string{"sh"}, args...))
	if err != nil || !slices.Equal(got[1:], args) {
		t.Fatalf("got %q, %v", got, err)
	}
	if p.Settings.DropIn("each") != plain.DropIn("each") || p.Needed != nil || p.Notes != nil {
		t.Errorf("got %+v", p)
	}
}

func TestMissingDeviceOnTheCommandLineIsANote(t *testing.T) {
	p := newTestPlan()
	_, err := p.OpenCommand([]string{"sh", "/dev/stand-in/9"})
	if notes := strings.Join(p.Notes, "\n"); err != nil || p.Settings.Devices != nil || !strings.Contains(notes, "/dev/stand-in/9 names no device") {
		t.Errorf("got %+v, %q, %v", p.Settings, notes, err)
	}
}

func TestAllow(t *testing.T) {
	p := newPlanWithDevice()
	if err := p.Allow("/dev/stand-in/"); err != nil || !opensOnlyTheDevice(p) {
		t.Errorf("a device: got %+v, %v", p.Settings, err)
	}
	dir := t.TempDir()
	if err := p.Allow(dir); err != nil || !slices.Equal(p.Settings.Writable, []string{dir}) {
		t.Errorf("a directory: got %+v, %v", p.Settings, err)
	}
	for path, want := range map[string]string{"/dev": "name the devices", "/dev/*": "name the devices", "/dev/stand-in/9": "attach the device"} {
		if err := p.Allow(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", path, err)
		}
	}
}
