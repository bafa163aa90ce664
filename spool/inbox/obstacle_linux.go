package inbox

import "syscall"

// damageErrors are the errors of a corrupt directory, a wrong checksum in it, and a missing encryption key.
var damageErrors = []error{syscall.EUCLEAN, syscall.EBADMSG, syscall.ENOKEY}
