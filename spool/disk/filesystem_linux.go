package disk

import (
	"cmp"
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
)

// fileSystems maps the f_type of statfs(2) to the file systems that differ from localFileSystem.
var fileSystems = map[uint32]FileSystem{
	unix.TMPFS_MAGIC:       tmpfs,
	unix.RAMFS_MAGIC:       ramfs,
	unix.MSDOS_SUPER_MAGIC: {FAT, "FAT"},
	unix.EXFAT_SUPER_MAGIC: {FAT, "exFAT"},
	unix.NFS_SUPER_MAGIC:   {NFS, "NFS"},
	unix.SMB_SUPER_MAGIC:   {SMB, "SMB"},
	unix.SMB2_SUPER_MAGIC:  {SMB, "SMB"},
	unix.CIFS_SUPER_MAGIC:  {SMB, "SMB"},
	unix.FUSE_SUPER_MAGIC:  {FUSE, "FUSE"},
	unix.AFS_FS_MAGIC:      {OtherRemote, "AFS"},
	unix.AFS_SUPER_MAGIC:   {OtherRemote, "AFS"},
	unix.CEPH_SUPER_MAGIC:  {OtherRemote, "CephFS"},
	unix.CODA_SUPER_MAGIC:  {OtherRemote, "Coda"},
	unix.OCFS2_SUPER_MAGIC: {OtherRemote, "OCFS2"},
	unix.V9FS_MAGIC:        {OtherRemote, "9p"},
	0x01161970:             {OtherRemote, "GFS2"},
	0x0bd00bd0:             {OtherRemote, "Lustre"},
	0x19830326:             {OtherRemote, "BeeGFS"},
	0x20030528:             {OtherRemote, "OrangeFS"},
	0x47504653:             {OtherRemote, "GPFS"},
	0x786f4256:             {OtherRemote, "vboxsf"},
	0x7c7c6673:             {OtherRemote, "prl_fs"},
	0xbacbacbc:             {OtherRemote, "vmhgfs"},
}

func fileSystemOf(path string) (FileSystem, error) {
	var st unix.Statfs_t
	if err := retry(func() error { return unix.Statfs(path, &st) }); err != nil {
		return FileSystem{}, &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	return classify(&st), nil
}

func classify(st *unix.Statfs_t) FileSystem {
	return cmp.Or(fileSystems[uint32(st.Type)], localFileSystem)
}

func (d *osDir) FileSystem() (FileSystem, error) {
	on, err := d.fileSystemThrough(d.fd())
	if err != nil {
		return on, d.fail("statfs", "", err)
	}
	return on, nil
}

// fileSystemThrough classifies the directory's file system once, because statfs(2) on a share asks the server. fd
// belongs to the directory, or to a file that may have outlived it.
func (d *osDir) fileSystemThrough(fd int) (FileSystem, error) {
	if on := d.on.Load(); on != nil {
		return *on, nil
	}
	var st unix.Statfs_t
	if err := retry(func() error { return unix.Fstatfs(fd, &st) }); err != nil {
		return FileSystem{}, err
	}
	on := classify(&st)
	d.on.Store(&on)
	return on, nil
}

// explainConflict returns spool.ErrInUse on SMB if err is the given errno, and otherwise err. The kernel reports another
// client's share mode as EBUSY, and the bytes that another client has locked as EACCES.
func (d *osDir) explainConflict(fd int, err error, errno unix.Errno) error {
	if !errors.Is(err, errno) {
		return err
	}
	if on, _ := d.fileSystemThrough(fd); on.Kind == SMB { // after an error, err stands
		return spool.ErrInUse
	}
	return err
}
