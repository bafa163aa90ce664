// Package restore returns a network to the state in a snapshot, and lets a new member continue a lost network.
package restore
