// Package historycmd has the commands that say what happened to files: trace and history.
package historycmd
