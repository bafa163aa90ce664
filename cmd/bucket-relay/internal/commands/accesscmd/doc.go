// Package accesscmd has the commands that secure a network: key and token.
package accesscmd
