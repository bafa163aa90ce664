package outbox

// Tag returns the tag that an inbox set on the file, or "". Package spool has the functions that read it.
func (f *File) Tag() string {
	if f.file == nil {
		return f.item.preread.tag
	}
	return f.file.Tag()
}
