package selftest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
)

const errNoService skip = "the service is not installed"

func checkSecret(_ context.Context, t testbed) error {
	var result error = skip("there is no token or network key in " + t.ConfigDir)
	for _, name := range []string{"token", "network.key"} {
		path := filepath.Join(t.ConfigDir, name)
		switch isOpen, err := service.UsersCanRead(path); {
		case errors.Is(err, fs.ErrNotExist):
		case errors.Is(err, fs.ErrPermission):
			return skip(fmt.Sprintf("you may not examine %s; run the self-test %s", path, service.AsAdmin))
		case err != nil:
			return err
		case isOpen:
			return fmt.Errorf("ordinary users can read %s", path)
		default:
			result = nil
		}
	}
	return result
}

func checkService(ctx context.Context, t testbed) error {
	switch state, err := t.Service(ctx); {
	case err != nil:
		return err
	case !state.IsInstalled:
		return errNoService
	case !state.IsAutomatic:
		return errors.New("the service does not start at boot")
	case !state.IsRunning:
		return fmt.Errorf("the service is not running; start it with `%s`", service.StartCommand)
	}
	return nil
}

func checkRestart(ctx context.Context, t testbed) error {
	switch state, err := t.Service(ctx); {
	case err != nil:
		return err
	case !state.IsInstalled:
		return errNoService
	case state.RestartsErr != nil:
		return skip("the system does not report the setting: " + state.RestartsErr.Error())
	case !state.Restarts:
		return errors.New("the service is not set to restart after a crash")
	}
	return nil
}
