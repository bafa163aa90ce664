// Package perm reads, tests and changes the owners and permissions of files.
//
// [Permit] and [Inherit] give users access, and a [Handover] gives them files. Each can be undone. [Attributes] carry
// all permissions from one file to another, as in [Rewrite]. [As] and [CheckWritable] ask what a user may do.
//
// The implementation for Linux uses POSIX ACLs, and writes their attributes itself, because setfacl is often not
// installed. Other systems have only modes and owners, and report errors.ErrUnsupported for the rest.
//
// The callers decide who gets access to what. Paths are opened through package safepath.
package perm
