package instance

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/machine/service/device"
)

// Allow is like [Plan.Require], but also accepts every path that [device.Find] accepts.
func (p *Plan) Allow(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	switch err = p.openDevices(path); {
	case err == nil:
		p.Needed = appendNew(p.Needed, path)
	case errors.Is(err, device.ErrOrdinary):
		_, err = p.Require(path)
	case errors.Is(err, device.ErrAll):
		err = fmt.Errorf("%w; name the devices that the service needs, such as /dev/dri", err)
	case errors.Is(err, device.ErrMissing):
		err = fmt.Errorf("%w; correct the path, or attach the device and load its driver", err)
	}
	return err
}

// openDevices opens the sandbox for the devices that an absolute path names. It returns the errors of [device.Find].
func (p *Plan) openDevices(path string) error {
	selection, err := p.findDevices(path)
	if err != nil {
		return err
	}
	p.Settings.Devices = append(p.Settings.Devices, selection)
	if service.IsHiddenFromInstances(path) { // a link in a home directory
		p.Settings.Readable = appendNew(p.Settings.Readable, path)
	}
	return nil
}

// openIfDevice is like openDevices for a path of the command line, which may not be meant as a device. isOrdinary
// reports whether the path is left to the rules for files.
func (p *Plan) openIfDevice(path string) (isOrdinary bool, _ error) {
	switch err := p.openDevices(path); {
	case err == nil:
		p.Mentioned = appendNew(p.Mentioned, path)
		return false, nil
	case errors.Is(err, device.ErrOrdinary):
		return true, nil
	case errors.Is(err, device.ErrAll): // as in tar --exclude=/dev/*
		return false, nil
	case errors.Is(err, device.ErrMissing):
		p.Notes = appendNew(p.Notes, fmt.Sprintf("%v; if the command needs that device, attach it and repeat this command", err))
		return false, nil
	default:
		return false, err
	}
}

// openDevicesIn opens the devices that an argument or the value of a variable names below /dev.
func (p *Plan) openDevicesIn(text string) error {
	for _, path := range device.InText(text) {
		if _, err := p.openIfDevice(path); err != nil {
			return err
		}
	}
	return nil
}

// openUnlessDevice calls open for an absolute path, unless the path is a link to devices. It opens those devices instead.
func (p *Plan) openUnlessDevice(path string, open func(string) (string, error)) error {
	isOrdinary, err := p.openIfDevice(filepath.Clean(path))
	if err != nil || !isOrdinary {
		return err
	}
	_, err = open(path)
	return err
}
