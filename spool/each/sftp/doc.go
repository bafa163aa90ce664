// Package sftp is the [each.Destination] for an SFTP server. A file appears whole under its name,
// replaces none, and is never repeated automatically. [New] returns a [Server].
//
// A delivery has these steps:
//
//	1 upload to .<name>.<fingerprint>.part, sync it if the server can, close it, compare the size
//	2 find a free name, and save it as the file's [each.Progress]
//	3 rename the part with the plain SFTP request, which does not replace
//
// A repeat without saved progress starts again. With it, the repeat renames the part if that exists,
// and is done if the saved name holds the file. If neither exists, the partner has taken the file or
// removed the part, and the file is [each.InDoubt].
//
// upload.go has the steps, pool.go the connections, login.go the keys and host keys, and errors.go the
// meaning of each error. ../DESIGN.md explains the decisions.
package sftp
