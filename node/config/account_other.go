//go:build !linux

package config

import "errors"

// run is not supported: only Linux has credentials per thread.
func (*Account) run(func()) error { return errors.ErrUnsupported }
