// Package site holds a client node's contact with its servers.
package site
