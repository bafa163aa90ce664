// Package queuecmd has the commands that change what a node sends: queue, dead, pause, resume and resend.
package queuecmd
