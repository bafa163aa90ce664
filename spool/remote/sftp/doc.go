// Package sftp is the [remote.Destination] and the [remote.Source] for an SFTP server.
//
// # Delivering
//
// A file appears whole under its name,
// replaces none unless Config.Overwrite is set, and is never repeated automatically. [New] returns a [Server].
//
// A delivery has these steps:
//
//	1 upload to a temporary name, called the part, and sync it if the server can
//	2 find a free name, and save it as the file's [remote.Progress]
//	3 close the part and compare its size
//	4 rename the part with the plain SFTP request, which does not replace
//
// A repeat without saved progress starts again. With it, the repeat renames the part if that exists,
// and is done if the saved name holds the file. If neither exists, the partner has taken the file or
// removed the part, and the file is [remote.InDoubt].
//
// A write-only account cannot check whether a name exists. Each step then sends its request anyway, and
// relies on the response. A part that such an account can neither rename nor remove is called stranded.
//
// # Fetching
//
// [NewSource] returns a [Source]. It compares a file's size and modification time before it opens, removes
// or renames the file, and again after the last byte of a download.
//
// # Files
//
// source.go, listing.go and download.go fetch. upload.go has the steps of a delivery, rename.go the last step, inplace.go the upload without a part, and files.go
// the requests that they share. login.go opens a connection with the help of credentials.go, hostkeys.go
// and session.go, and pool.go shares the connections. DESIGN.md explains the decisions.
package sftp
