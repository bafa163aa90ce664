// Package queuecmd has the commands that show and change what a node sends: jobs, queue, dead, pause, resume and resend.
package queuecmd
