// Package setupcmd has the commands that add a machine to a network: init, invite, join and grant. Packages setup and
// launch change the machine.
package setupcmd
