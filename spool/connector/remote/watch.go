package remote

import "net"

// Watch makes a connection that Dial has not opened fail after five minutes without traffic.
func Watch(conn net.Conn) net.Conn { return watchedConn{conn} }
