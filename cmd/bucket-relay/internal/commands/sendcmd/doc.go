// Package sendcmd has the command send. Package send transfers the files.
package sendcmd
