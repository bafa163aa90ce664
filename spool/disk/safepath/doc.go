// Package safepath opens paths that other users can change. It owns one rule:
//
//	A symbolic link never gives its maker access that the maker lacks.
//
// A link is followed only if each of its makers (see Terms) is one of these:
//
//   - root, or the user of this process unless the process [ReadsAll]
//   - the owner of the target
//   - a writer of the holder who can also write to the target, by its mode or its ACL
//   - a writer of the holder, if the target is below the holder
//
// The last two cases do not apply to the owner of the link. It does not count that every user may write to a directory.
//
// If the target fails this test, a later directory of the path may pass it as a stand-in, such as photos in
// ~/disk/photos. No function reads, creates or changes anything between the link and its stand-in. The parents of an
// accepted path may therefore be rejected.
//
// The rule applies to every component of a path, and to every link of a chain. A link that breaks
// it results in a [LinkError]. Each component is opened relative to its open parent, so a user
// gains nothing by replacing a component during the call.
//
// Most functions replace the function of the same name in package os. A path may lead elsewhere in
// the next call. For several steps on one file or directory, such as a check and a change of owner,
// open it once and use the methods of os.File, or [OpenIn].
//
// [Replace] is the atomic writer for all files outside the spools.
//
// The rule applies to every process on Linux, and to no other system. Hard links are left to the kernel's
// fs.protected_hardlinks.
//
// # Terms
//
// The holder of a link is the directory that contains it. The makers of a link are its owner and all users who can write
// to its holder, because those users can rename any link into that place.
package safepath
