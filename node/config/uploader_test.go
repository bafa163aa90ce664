package config

import (
	"testing"
	"time"
)

func TestSettleUnseen(t *testing.T) {
	for settle, want := range map[time.Duration]time.Duration{
		defaultUploader().Settle: time.Minute,
		time.Millisecond:         10 * time.Second,
		30 * time.Second:         30 * time.Second,
		time.Hour:                time.Hour,
	} {
		if got := (Uploader{Settle: settle}).SettleUnseen(); got != want {
			t.Errorf("settle %v: got %v, want %v", settle, got, want)
		}
	}
}
