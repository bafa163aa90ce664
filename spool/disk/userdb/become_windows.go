package userdb

import "errors"

// Become is not supported on Windows.
func (u *User) Become() error { return errors.ErrUnsupported }
