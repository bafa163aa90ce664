package config

import (
	"fmt"
	"io/fs"
	"reflect"
	"slices"
	"strings"
	"time"
)

// ChosenOptions returns the settings of an outbox that differ from their defaults, as a command line spells them.
func (u Uploader) ChosenOptions() []string {
	defaults := defaultUploader()
	defaults.Name = u.Dir()
	defaults.Subdirectories = u.Tree
	if u.Copy != "" {
		defaults.CopyBuffer = defaultCopyBuffer
	}
	o := OutboxSchema().differences(reflect.ValueOf(u), reflect.ValueOf(defaults))
	if u.Rate > 0 {
		o["rate"] += "/s"
	}
	if u.Archive != "" {
		o["archive"] = u.Archive
	}
	return o.Words()
}

// ChosenOptions is like [Uploader.ChosenOptions]. It omits the id, address and port, which the node usually derives.
func (c Collector) ChosenOptions() []string {
	short := c.options()
	defaults := defaultCollector().withOptions(short)
	if c.Tree { // it implies two settings
		defaults.Subdirectories = true
		short = slices.DeleteFunc(short, func(name string) bool { return name == OptionReplace })
	}
	o := InboxSchema().without("an inbox", "id", "address", "port").differences(reflect.ValueOf(c), reflect.ValueOf(defaults))
	return append(short, o.Words()...)
}

// differences returns the options that turn the default entry into the given entry.
func (s Schema) differences(entry, defaults reflect.Value) Options {
	o := s.optionsOf(entry)
	usual := s.optionsOf(defaults)
	for _, f := range s.simpleFields(entry) {
		if o[f.name] == usual[f.name] {
			delete(o, f.name)
			continue
		}
		switch v := f.value.Interface().(type) {
		case bool:
			o[f.name] = fmt.Sprint(v)
		case int64:
			o[f.name] = exactSize(v)
		case time.Duration:
			if day := 24 * time.Hour; v > day && v%day == 0 {
				o[f.name] = fmt.Sprintf("%dd", v/day)
			}
		case fs.FileMode:
			o[f.name] = fmt.Sprintf("%04o", uint32(v))
		}
	}
	return o
}

// exactSize formats a number of bytes in the largest unit that needs no fraction.
func exactSize(n int64) string {
	for _, unit := range []string{"TiB", "TB", "GiB", "GB", "MiB", "MB", "KB", "KiB"} {
		if size := sizeUnits[strings.ToLower(unit)]; n >= size && n%size == 0 {
			return fmt.Sprintf("%d%s", n/size, unit)
		}
	}
	return fmt.Sprintf("%dB", n)
}
