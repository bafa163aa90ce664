//go:build !linux

package dial

import "net"

// readKernel reports that the state of a connection is not available on this system.
func readKernel(net.Conn) (socketState, bool) { return socketState{}, false }

// requestBBR does nothing on this system.
func requestBBR(net.Conn) {}

// undelivered is not used on this system, where no connection has an in-flight limit.
func undelivered(net.Conn, socketState) int { return 0 }
