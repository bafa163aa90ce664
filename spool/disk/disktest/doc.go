// Package disktest provides a disk for tests that simulates errors, a killed process and power
// cuts. It implements the same interfaces as the real disk, so any code that accepts an opener
// func(path string) (disk.Dir, error) can use it:
//
//	dir, d := disktest.MemDir(t), disktest.New(t)
//	run(dir, d.Open)                           // everything works
//	steps := d.Ops()                           // the recorded steps, such as "3: rename stage/a"
//	d.FailAt(3, syscall.EIO)                   // only the third step from now fails
//	run(dir, d.Open)
//	d.FailAt(3, disktest.ErrPowerCut)          // the third step and all later steps fail
//	run(dir, d.Open)                           // must close everything before it returns
//	d.Revive()                                 // either simulate a kill: all changes remain
//	d.Restore(nil, dir)                        // or a power cut: unsynced changes are lost
//	run(dir, d.Open)                           // must recover
//
// [Steps] selects the steps of a fault sweep: all in a full run, and a sample otherwise.
// [Disk.FailWhen] fails the steps that a function selects by kind, directory and name.
// [WithoutLeases] and [WithMounts] open real directories with one behavior changed.
// [NTFS] opens them under the rules of Windows, [Share] as on an SMB or NFS mount, and [OnFAT] as on a USB disk.
// [Disk] is available only on Unix.
package disktest
