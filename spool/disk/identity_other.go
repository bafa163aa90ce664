//go:build !linux

package disk

// IdentityOf returns the identity of a regular file or directory in d. The name "." means d itself.
func IdentityOf(d Dir, name string) (Identity, error) {
	st, err := d.Stat(name)
	return Identity{Inode: st.Ino}, err
}
