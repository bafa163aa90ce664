// Package safepath lets root work in directories that other users can change. It owns one rule:
//
//	Root follows a symbolic link only if the link belongs to root or to the owner of its target.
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
// The rule applies only on Linux: to root, and to a process that [ReadsAll]. For other users the kernel's
// permission checks are sufficient. Hard links are left to the kernel's fs.protected_hardlinks.
package safepath
