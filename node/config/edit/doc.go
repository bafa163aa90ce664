// Package edit changes the entries of a configuration file's lists, such as uploaders, and keeps all other text.
//
// A YAML encoder would reformat the file. A [File] instead uses the parser only to find positions, and replaces
// the text between them. It parses each result, and rejects an edit that has changed any other value.
//
// The package knows no settings and does no I/O.
package edit
