package disk

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// remoteFileSystems maps the f_type of statfs(2) to the file systems that are not local.
var remoteFileSystems = map[uint32]FileSystem{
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
	if remote, ok := remoteFileSystems[uint32(st.Type)]; ok {
		return remote, nil
	}
	return localFileSystem, nil
}
