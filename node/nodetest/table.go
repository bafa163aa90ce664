package nodetest

import "github.com/bucket-relay/bucket-relay/fsm"

// EmptyTable gives a fake network the method Table.
type EmptyTable struct{}

// Table returns a table without clusters, which never changes.
func (EmptyTable) Table() (fsm.Table, <-chan struct{}) { return fsm.Table{}, nil }
