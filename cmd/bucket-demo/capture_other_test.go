//go:build !linux

package main

import "testing"

type packetCapture struct{}

func startCapture(t *testing.T, _ string) *packetCapture {
	t.Helper()
	t.Skip("packet capture needs Linux")
	return nil
}

func (*packetCapture) stop([]string) (between, others []byte) { return nil, nil }
