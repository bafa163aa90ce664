package service

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/windows"
)

// These descriptors are in SDDL. "P" protects an ACL from the entries of the parent directory.
const (
	onlyAdmins = "D:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)"
	usersRead  = "(A;OICI;0x1200a9;;;BU)"
	// usersModifyBelow is inherit-only, so that no user can put a junction in the place of an outbox or inbox.
	usersModifyBelow = "(A;OICIIO;0x1301bf;;;BU)"
)

const (
	readAccess  = windows.FILE_READ_DATA | windows.GENERIC_READ | windows.GENERIC_ALL
	writeAccess = windows.FILE_WRITE_DATA | windows.FILE_APPEND_DATA | windows.DELETE | windows.WRITE_DAC | windows.WRITE_OWNER |
		windows.GENERIC_WRITE | windows.GENERIC_ALL
)

// CreateDir creates a directory that belongs to the administrators, and has its ACL from the first moment. It needs
// [IsAdmin]. The error is fs.ErrExist if the path exists; see [CheckDir].
func CreateDir(path string, access Access) error {
	users := map[Access]string{Listable: usersRead, SharedBelow: usersRead + usersModifyBelow}[access]
	descriptor, err := windows.SecurityDescriptorFromString("O:BA" + onlyAdmins + users)
	if err != nil {
		return err
	}
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return &fs.PathError{Op: "mkdir", Path: path, Err: err}
	}
	attributes := windows.SecurityAttributes{SecurityDescriptor: descriptor}
	attributes.Length = uint32(unsafe.Sizeof(attributes))
	if err := windows.CreateDirectory(name, &attributes); err != nil {
		return &fs.PathError{Op: "mkdir", Path: path, Err: err}
	}
	return nil
}

// CheckDir returns an error unless an existing directory is as safe as one from [CreateDir]. Every user may create
// directories in ProgramData and in the root of a drive. A new ACL would not remove what that user has put there.
func CheckDir(path string, access Access) error {
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	if info.Mode().Type() != fs.ModeDir {
		return fmt.Errorf("%s is a link or a file", path)
	}
	forbidden := windows.ACCESS_MASK(writeAccess)
	if access == Private {
		forbidden |= readAccess
	}
	owner, isOpen, err := readACL(path, forbidden, isGroupOfAllUsers)
	switch {
	case err != nil:
		return err
	case !isTrusted(owner):
		return fmt.Errorf("%s does not belong to the administrators", path)
	case isOpen:
		return fmt.Errorf("%s is open to ordinary users", path)
	}
	return nil
}

// UsersCanRead reports whether an ACL lets any account read a file or directory, apart from the system, the
// administrators and the caller. It ignores entries that deny access.
func UsersCanRead(path string) (bool, error) {
	_, canRead, err := readACL(path, readAccess, func(account *windows.SID) bool { return !isTrusted(account) })
	return canRead, err
}

// MakePrivate closes a file or an empty directory to all accounts but the system and the administrators. A caller who
// is not an administrator keeps access too.
func MakePrivate(path string) error {
	text := onlyAdmins
	if !IsAdmin() {
		caller, err := windows.GetCurrentProcessToken().GetTokenUser()
		if err != nil {
			return err
		}
		text += "(A;OICI;FA;;;" + caller.User.Sid.String() + ")"
	}
	descriptor, err := windows.SecurityDescriptorFromString(text)
	if err != nil {
		return err
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	handle, err := windows.CreateFile(windows.StringToUTF16Ptr(path), windows.WRITE_DAC,
		share, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return &fs.PathError{Op: "set the ACL of", Path: path, Err: err}
	}
	// Under Wine, SetNamedSecurityInfo would add the entries of the parent.
	err = errors.Join(windows.SetKernelObjectSecurity(handle, windows.DACL_SECURITY_INFORMATION, descriptor), windows.CloseHandle(handle))
	if err != nil {
		return &fs.PathError{Op: "set the ACL of", Path: path, Err: err}
	}
	return nil
}

// readACL returns the owner of a path, and whether a matching account has any of the given rights.
func readACL(path string, rights windows.ACCESS_MASK, matches func(*windows.SID) bool) (owner *windows.SID, isGranted bool, _ error) {
	descriptor, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT,
		windows.OWNER_SECURITY_INFORMATION|windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		return nil, false, &fs.PathError{Op: "read the ACL of", Path: path, Err: err}
	}
	owner, _, err = descriptor.Owner()
	if err != nil {
		return nil, false, &fs.PathError{Op: "read the ACL of", Path: path, Err: err}
	}
	acl, _, _ := descriptor.DACL() // without an ACL, as on FAT, everyone has full access
	if acl == nil {
		return owner, true, nil
	}
	for i := range uint32(acl.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE
		if err := windows.GetAce(acl, i, &entry); err != nil {
			return nil, false, &fs.PathError{Op: "read the ACL of", Path: path, Err: err}
		}
		allows := entry.Header.AceType == windows.ACCESS_ALLOWED_ACE_TYPE && entry.Header.AceFlags&windows.INHERIT_ONLY_ACE == 0
		if allows && entry.Mask&rights != 0 && matches((*windows.SID)(unsafe.Pointer(&entry.SidStart))) {
			return owner, true, nil
		}
	}
	return owner, false, nil
}

func isTrusted(account *windows.SID) bool {
	if account == nil {
		return false
	}
	caller, err := windows.GetCurrentProcessToken().GetTokenUser()
	isCaller := err == nil && account.Equals(caller.User.Sid)
	return isCaller || account.IsWellKnown(windows.WinLocalSystemSid) || account.IsWellKnown(windows.WinBuiltinAdministratorsSid)
}

// isGroupOfAllUsers ignores single accounts, because Explorer adds an entry for each administrator who opens a directory.
func isGroupOfAllUsers(account *windows.SID) bool {
	return slices.ContainsFunc([]windows.WELL_KNOWN_SID_TYPE{
		windows.WinWorldSid, windows.WinAuthenticatedUserSid, windows.WinBuiltinUsersSid, windows.WinInteractiveSid,
	}, account.IsWellKnown)
}
