package message

import "testing"

func TestSentenceDoesNotRepeatTheNameOfASite(t *testing.T) {
	got := Format("collector %s", Subject{Kind: KindCollector, ID: "k", Name: "shop-1 on shop-1"}).String()
	if got != "collector shop-1" {
		t.Errorf("got %q", got)
	}
}
