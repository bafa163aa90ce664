package fleet

import (
	"errors"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestMatchSites(t *testing.T) {
	t.Parallel()
	sites := []selector{{name: "Shop-1", aliases: []string{"id1", "shop-2"}}, {name: "shop-2"}, {name: "shop-3", isNameOnly: true}}
	for arg, want := range map[string]struct {
		found  []int
		byName bool
		err    error
	}{
		"SHOP-*": {found: []int{0, 1}},
		"id1":    {found: []int{0}, byName: true},
		"shop-2": {found: []int{1}, byName: true},
		"shop-3": {found: []int{2}, byName: true},
		"id*":    {err: httpapi.ErrNotFound},
		"shop-[": {err: httpapi.ErrInvalid},
	} {
		if found, byName, err := matchSites(sites, arg); !slices.Equal(found, want.found) || byName != want.byName || !errors.Is(err, want.err) {
			t.Errorf("%s: got %v, %v, %v; want %+v", arg, found, byName, err, want)
		}
	}
}
