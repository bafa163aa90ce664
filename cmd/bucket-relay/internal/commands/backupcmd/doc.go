// Package backupcmd has the commands that back up a member and restore it on another machine.
package backupcmd
