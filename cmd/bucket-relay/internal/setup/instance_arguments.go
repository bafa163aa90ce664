package setup

// ArgumentsInOptions returns the non-empty arguments in the options file of a unit of each or fetch.
func ArgumentsInOptions(options string) []string { return arguments(options) }
