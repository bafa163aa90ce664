// Package membercmd has the commands for the members of a network and their replicated state: members, health,
// leader, leave, remove, snapshot and recover.
package membercmd
