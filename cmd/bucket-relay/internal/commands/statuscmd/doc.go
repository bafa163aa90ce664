// Package statuscmd has the commands that show the state of a node: status, spools and page.
package statuscmd
