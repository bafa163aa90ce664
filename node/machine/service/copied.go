package service

import "slices"

// ForReading returns the unit as it applies to a directory that the node only reads.
func (u *Unit) ForReading() *Unit {
	reading := *u
	reading.bound = slices.Concat(u.bound, u.boundReadOnly)
	return &reading
}

// copiedSettings returns the lines that let the service read the copied directories, and no more. A directory that is visible
// and read-only anyway gets no line, because that would keep its disk mounted.
func (s Settings) copiedSettings(opened []string) (lines []string) {
	for _, dir := range s.Copied {
		switch {
		case parentOf(dir, s.Dirs) != "": // it is in an inbox or archive
		case IsPrivate(dir):
			lines = append(lines, bindSettings("BindReadOnlyPaths=", dir)...)
		case parentOf(dir, append([]string{packagedDir}, opened...)) != "":
			lines = append(lines, "ReadOnlyPaths="+unitWord("-"+dir))
			lines = append(lines, s.reopenedBelow(dir)...)
		}
	}
	return lines
}

// reopenedBelow keeps the node's own directories writable in a directory that is copied without its subdirectories.
func (s Settings) reopenedBelow(copied string) (lines []string) {
	for _, dir := range append([]string{s.DataDir}, s.Dirs...) {
		if dir != "" && parentOf(dir, []string{copied}) != "" {
			lines = append(lines, "ReadWritePaths="+unitWord("-"+dir))
		}
	}
	return lines
}
