package inbox

// isUnrelated reports whether a verification ignores the file at a path, because another sender has delivered it.
func (v *verification) isUnrelated(path string) (bool, error) {
	if !v.created.IsZero() { // without tags, any file may be the sender's
		return false, nil
	}
	tag, err := v.in.tags.tagAt(v.tree, path, path)
	return !v.mayCompare(tag), err
}
