package disk

// Inheritance is what a directory passes on to the entries that are created in it. Values can be compared.
type Inheritance struct {
	setgid     bool
	group      uint32 // zero without setgid
	defaultACL string // in the kernel's encoding; empty if there is none
}
