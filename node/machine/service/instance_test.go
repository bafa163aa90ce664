package service

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/machine/service/device"
)

func TestDevicesOnlyAddMountsAndExceptions(t *testing.T) {
	port := device.Selection{
		Required: `/dev/by-id/a:%i b\x20`,
		Nodes:    []string{`/dev/by-id/a:%i b\x20`},
		Aliases:  []string{"/dev/ttyUSB0"},
	}
	s := InstanceSettings{Devices: []device.Selection{port, port, {Nodes: []string{"/dev/nvidia0"}}}}
	want := InstanceSettings{}.DropIn("each") + `BindReadOnlyPaths="/dev/by-id/a:%%i b\\x20"
BindReadOnlyPaths="-/dev/nvidia0"
BindReadOnlyPaths="-/dev/ttyUSB0"
DeviceAllow="/dev/by-id/a:%%i b\\x20" rw
DeviceAllow="/dev/nvidia0" rw
`
	if got := s.DropIn("each"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestDeviceNameCannotAddASetting(t *testing.T) {
	const name = "/dev/a\nPrivateDevices=no"
	for _, d := range []device.Selection{{Nodes: []string{name}}, {Aliases: []string{name}}, {Required: name}} {
		err := InstanceSettings{Devices: []device.Selection{d}}.Validate()
		if err == nil || !strings.Contains(err.Error(), "control character") {
			t.Errorf("%+v: got %v", d, err)
		}
	}
}
