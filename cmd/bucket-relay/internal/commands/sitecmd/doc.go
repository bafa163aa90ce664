// Package sitecmd has the command sites and its subcommands.
package sitecmd
