"""Writes standard input to a file of the share, and lets no other client open the file meanwhile.

Windows programs usually open files that way. The SMB client of Linux cannot.
"""
import sys

from samba.credentials import DONT_USE_KERBEROS, Credentials
from samba.dcerpc.security import SEC_GENERIC_WRITE
from samba.samba3 import libsmb_samba_internal as smb
from samba.samba3.param import get_context

SHARE_NOTHING = 0
CREATE_NEW = 2

config = get_context()
config.load("/etc/samba/smb.conf")
alice = Credentials()
alice.guess(config)
alice.parse_string("alice%secret")
alice.set_kerberos_state(DONT_USE_KERBEROS)
share = smb.Conn("127.0.0.1", "files", config, alice)
handle = share.create(sys.argv[1], DesiredAccess=SEC_GENERIC_WRITE, ShareAccess=SHARE_NOTHING, CreateDisposition=CREATE_NEW)
share.write(handle, sys.stdin.buffer.read(), 0)
share.close(handle)
