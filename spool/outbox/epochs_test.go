package outbox

import (
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestEpochsOfEarlierRunsAreKept(t *testing.T) {
	d := newOutboxDir(t)
	var epochs []uint64
	for i := range 6 {
		o := d.mustOpen(mode(intake.Rename))
		if !slices.Equal(o.ids.earlier, epochs) {
			t.Fatalf("recorded epochs %x, want %x", o.ids.earlier, epochs)
		}
		if i%2 == 0 { // a run without claims does not record its epoch
			d.write("a", "1")
			mustPick(t, o, 1)
			epochs = append(epochs, o.ids.epoch)
		}
		mustClose(t, o)
	}
}

func TestEpochsFileFormat(t *testing.T) {
	good := string(formatEpochs([]uint64{1, 0xfedcba9876543210}))
	if good != "1 0000000000000001 74fd0dd6\n1 fedcba9876543210 6b565844\n" {
		t.Errorf("format changed: %q", good)
	}
	for name, c := range map[string]struct {
		text string
		want []uint64
	}{
		"whole":           {good, []uint64{1, 0xfedcba9876543210}},
		"torn last line":  {good[:len(good)-5], []uint64{1}},
		"no last newline": {good[:len(good)-1], []uint64{1, 0xfedcba9876543210}},
		"a flipped digit": {strings.Replace(good, "fed", "fec", 1), []uint64{1}},
		"other version":   {strings.Replace(good, "1 0", "2 0", 1), []uint64{0xfedcba9876543210}},
		"empty":           {"", nil},
		"rubbish":         {"\x00\x00\n\n\n1", nil},
	} {
		if got := parseEpochs(c.text); !slices.Equal(got, c.want) {
			t.Errorf("%s: %x, want %x", name, got, c.want)
		}
	}
	var many []uint64
	for i := range uint64(100) {
		many = append(many, i)
	}
	if got := parseEpochs(string(formatEpochs(many))); !slices.Equal(got, many[36:]) {
		t.Errorf("kept %d epochs starting at %d, want the last 64", len(got), got[0])
	}
}
