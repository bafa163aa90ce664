// Package view formats the things that several commands print: conditions, sites, tokens and retained files.
package view
