// Package userdb finds the users and groups of this machine, including those of a name service such as
// LDAP, SSSD or Active Directory. It also knows who runs this process. No other package imports os/user.
//
// A static binary cannot load the modules of nsswitch.conf(5), so os/user reads only /etc/passwd and
// /etc/group. For any other name this package runs getent(1) and id(1), if they are installed.
package userdb
