// Package machine has no code. Its directories hold what a node needs from the machine that it runs on: the data
// directory, protection from failing disks, and the service of the operating system.
package machine
