package httpapi

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// This file tests the stable names that only other programs use.

func TestResponseTimeoutStartsAfterTheConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const connect, timeout = 8 * time.Second, 2 * time.Second
		c := mustRoutedClient(t, func(context.Context, dial.Dialer) (net.Conn, error) {
			time.Sleep(connect)
			client, server := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, server) }() // a hung node
			return client, nil
		})
		ctx, cancel := WithResponseTimeout(t.Context(), timeout)
		defer cancel()
		began := time.Now()
		_, err := c.Status(ctx)
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
			t.Errorf("got %v with the cause %v, want a timeout", err, context.Cause(ctx))
		}
		if took := time.Since(began); took < connect+timeout || took > connect+2*timeout {
			t.Errorf("timed out after %s, want about %s", took, connect+timeout)
		}
	})
}

func TestDeliveryTimesOfEqualsTheCountedFiles(t *testing.T) {
	var want DeliveryTimes
	for _, took := range []time.Duration{0, time.Second, time.Second, 100_000 * time.Second} {
		want.Add(took)
	}
	if got := DeliveryTimesOf([13]uint64{0: 1, 3: 2, 12: 1}, 100_002); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestInboxErrorsMatchTheirCodes(t *testing.T) {
	for code, want := range map[string]error{
		"bad-name":        ErrBadName,
		"digest-mismatch": ErrDigest,
		"digest-conflict": ErrDigestConflict,
		"name-taken":      ErrNameTaken,
		"unwritable":      ErrUnwritable,
		"full":            ErrFull,
		"under-way":       ErrUnderWay,
		"io":              ErrIO,
		"in-doubt":        ErrInDoubt,
		"unknown-upload":  ErrUnknownUpload,
	} {
		if !errors.Is(&Problem{Code: code}, want) {
			t.Errorf("the code %s does not match %q", code, want)
		}
	}
}
