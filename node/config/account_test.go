package config

import (
	"slices"
	"testing"
)

func TestApplyUnitIgnoresUnitsOfOtherUsers(t *testing.T) {
	a := Account{Name: "relay", UID: 900, GID: 900}
	a.applyUnit("User=other\nGroup=70001\nSupplementaryGroups=70002\n")
	a.applyUnit("User=relay\nGroup=\nSupplementaryGroups=70003 no-such-group 70004\n")
	if a.GID != 900 || !slices.Equal(a.Groups, []int{70003, 70004}) {
		t.Errorf("%+v", a)
	}
}
