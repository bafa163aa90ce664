package copydir

import (
	"reflect"
	"testing"
)

func TestRecordStaysSmall(t *testing.T) {
	if size := reflect.TypeFor[record]().Size(); size > 72 {
		t.Errorf("a record has %d bytes, want at most 72; each byte costs a megabyte for a million files", size)
	}
}
