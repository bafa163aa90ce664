// Package sftp is the [remote.Destination] and the [remote.Source] for an SFTP server.
//
// # Terms
//
// A part is a file that is being uploaded under a temporary name. A probe is a small file that is uploaded and removed
// to test the server. A mailbox is a server that hands out each file only once, so that a download may consume the file.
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
// or renames the file. If stat disagrees with the listed version, a new listing decides. A download has these steps:
//
//	1 open the file once, and read it in order to its end
//	2 fstat the handle; if the size or time has changed, read the handle again and compare the content
//	3 close the file
//	4 unless the length and step 2 show that the content is whole, stat the name
//
// A removal sets the file aside as <name>.<16 hexadecimal digits>.removing.tmp, compares it again, and then deletes it
// or gives it its name back.
//
// # Files
//
//	source.go, listing.go  listing, moving a file, and servers that allow one open file
//	remove.go              deleting a file
//	download.go            the steps of a download, and its read requests
//	version.go             comparing a file with its listed version
//	upload.go, rename.go   the steps of a delivery, with or without a part, and its last step
//	files.go               the requests that they share
//	login.go               opening a connection, with credentials.go and hostkeys.go
//	pool.go                sharing connections, and closing idle or hung ones
//
// DESIGN.md explains the decisions.
package sftp
