// Package clustercmd has the commands for the destinations of files: clusters, collectors and drain.
package clustercmd
