//go:build shares && linux

package sharetest

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// kind is a file system with its mount options.
type kind struct {
	name, fsType string
	export       string // empty for a disk
	options      string
}

// nosharesock and nosharecache give each mount a cache of its own, as if it were on another host.
var (
	smb         = kind{"smb", "cifs", "//127.0.0.1/files", "credentials=/etc/nas.credentials,uid=1000,gid=1000,nosharesock"}
	smbNoLease  = kind{"smb-nolease", "cifs", smb.export, smb.options + ",nolease"}
	smbNoInodes = kind{"smb-noserverino", "cifs", smb.export, smb.options + ",noserverino"}
	nfs3        = kind{"nfs3", "nfs", "127.0.0.1:/export", "vers=3,nosharecache"}
	nfs4        = kind{"nfs4", "nfs", nfs3.export, "vers=4,nosharecache"}
	vfat        = kind{"vfat", "vfat", "", "loop,uid=1000,gid=1000,umask=022,utf8"}
	exfat       = kind{"exfat", "exfat", "", "loop,uid=1000,gid=1000,umask=022"}
	btrfs       = kind{"btrfs", "btrfs", "", "loop"}
	casefold    = kind{"casefold", "ext4", "", "loop"} // the volume's directory ignores case

	shares   = []kind{smb, nfs3, nfs4}
	disks    = []kind{vfat, exfat}
	allKinds = slices.Concat(shares, disks)
)

func (k kind) isShare() bool { return k.export != "" }

// volume is a directory on a mount of its own.
type volume struct {
	kind
	t      *testing.T
	device string // the export or the disk image
	point  string
	dir    string // below point
	stored string // dir on the server's disk, or dir itself if there is no server
}

func newVolume(t *testing.T, k kind) *volume {
	t.Helper()
	if k.isShare() {
		return mountShare(t, k, newDir(t, "/export"))
	}
	point := newDir(t, "/mnt")
	v := &volume{kind: k, t: t, device: newDisk(t, k), point: point, dir: point + "/files", stored: point + "/files"}
	v.mount()
	must(t, os.Mkdir(v.dir, 0o755))
	must(t, os.Chown(v.dir, alice, alice))
	if k == casefold {
		must(t, execute("chattr", "+F", v.dir))
	}
	return v
}

// mountShare returns another client's view of a directory in /export.
func mountShare(t *testing.T, k kind, stored string) *volume {
	t.Helper()
	point := newDir(t, "/mnt")
	v := &volume{kind: k, t: t, device: k.export, point: point, dir: filepath.Join(point, filepath.Base(stored)), stored: stored}
	v.mount()
	return v
}

// newDisk returns the path of an empty disk image.
func newDisk(t *testing.T, k kind) string {
	t.Helper()
	image := newDir(t, "/var/tmp") + "/disk"
	must(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 600<<20)))
	args := []string{image}
	if k == casefold {
		args = append(args, "-O", "casefold")
	}
	must(t, execute("mkfs."+k.fsType, args...))
	return image
}

func (v *volume) mount() {
	v.t.Helper()
	must(v.t, execute("mount", "-t", v.fsType, "-o", v.options, v.device, v.point))
}

// unmount detaches the volume, even if it is in use.
func (v *volume) unmount() {
	v.t.Helper()
	must(v.t, syscall.Unmount(v.point, syscall.MNT_DETACH))
}

// unplug makes a disk's device fail, and unmounts the disk. The next mount gets another device.
func (v *volume) unplug() {
	v.t.Helper()
	const script = `sync -f "$1"
		cp --sparse=always "$0" "$0.next"
		truncate -s 0 "$0"
		losetup --set-capacity "$(findmnt -n -o SOURCE "$1")"
		mv "$0.next" "$0"`
	must(v.t, execute("sh", "-ec", script, v.device, v.point))
	v.unmount()
}

// onEach runs a parallel subtest with a new volume of each kind.
func onEach(t *testing.T, kinds []kind, test func(*testing.T, *volume)) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			test(t, newVolume(t, k))
		})
	}
}

// movedAndCopied is onEach with one subtest for an outbox on the volume, and one for a copied directory.
func movedAndCopied(t *testing.T, kinds []kind, test func(*testing.T, *volume, *node)) {
	for _, k := range kinds {
		for _, role := range []string{"moved", "copied"} {
			t.Run(k.name+"/"+role, func(t *testing.T) {
				t.Parallel()
				v := newVolume(t, k)
				test(t, v, startNode(t, options{source: v.dir, copies: role == "copied"}))
			})
		}
	}
}
