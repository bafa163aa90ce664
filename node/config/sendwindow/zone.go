package sendwindow

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"time"
)

// LoadZone returns the time zone with an IANA name. "Local" is the zone of the machine. If that zone
// cannot be determined, LoadZone fails, whereas package time would use UTC.
func LoadZone(name string) (*time.Location, error) {
	switch {
	case name == "Local" && runtime.GOOS == "windows": // Windows does not use TZ
		return time.Local, nil
	case name == "Local":
		zone, err := localZone(os.LookupEnv, os.ReadFile)
		if err != nil {
			return nil, fmt.Errorf("the time zone Local is unknown: %w; correct it, or replace Local with a name such as Europe/Berlin", err)
		}
		return zone, nil
	}
	if zone, ok := namedZone(name); ok {
		return zone, nil
	}
	return nil, fmt.Errorf("unknown time zone %.60q: use a name such as Europe/Berlin, America/New_York or UTC", name)
}

// namedZone looks up a zone in the machine's database, and then in the built-in database.
func namedZone(name string) (*time.Location, bool) {
	if name == "" || name == "Local" { // package time gives these names its own meaning
		return nil, false
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		zone, err = time.LoadLocationFromTZData(name, builtinZones()[name])
	}
	return zone, err == nil
}

// localZone finds the machine's zone as the C libraries do: in the variable TZ, in /etc/localtime, or in
// /etc/TZ, which uClibc and OpenWrt use. A machine with none of them is in UTC.
func localZone(lookupEnv func(string) (string, bool), readFile func(string) ([]byte, error)) (*time.Location, error) {
	if tz, isSet := lookupEnv("TZ"); isSet {
		return parseTZ("the variable TZ", tz, readFile)
	}
	if zone, err := readZone("/etc/localtime", readFile); !errors.Is(err, fs.ErrNotExist) {
		return zone, err
	}
	tz, err := readFile("/etc/TZ")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return parseTZ("/etc/TZ", strings.TrimSpace(string(tz)), readFile)
}

// parseTZ reads a value of TZ: the path of a zone file, the name of a zone or a POSIX rule. source says
// where the value comes from.
func parseTZ(source, tz string, readFile func(string) ([]byte, error)) (*time.Location, error) {
	value := strings.TrimPrefix(tz, ":")
	if value == "" {
		return time.UTC, nil
	}
	if path.IsAbs(value) {
		zone, err := readZone(value, readFile)
		if value == "/etc/localtime" && errors.Is(err, fs.ErrNotExist) { // means the same as no TZ
			return time.UTC, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%s has %.60q: %w", source, tz, err)
		}
		return zone, nil
	}
	if zone, ok := namedZone(value); ok {
		return zone, nil
	}
	if zone, ok := ruleZone(value); ok {
		return zone, nil
	}
	return nil, fmt.Errorf("%s has %.60q, which is neither the name of a zone nor a POSIX rule such as CET-1CEST,M3.5.0,M10.5.0/3", source, tz)
}

func readZone(file string, readFile func(string) ([]byte, error)) (*time.Location, error) {
	data, err := readFile(file)
	if err != nil {
		return nil, err
	}
	zone, err := time.LoadLocationFromTZData("Local", data)
	if err != nil {
		return nil, fmt.Errorf("%s is not a time zone file", file)
	}
	return zone, nil
}

// ruleForm matches the names and the hours of the offsets in a POSIX rule. Package time checks the rest,
// but would accept a mistyped zone such as Etc/GMT+15 as a name with an offset.
var ruleForm = regexp.MustCompile(`^(<[A-Za-z0-9+-]+>|[A-Za-z]{3,})[+-]?([01]?\d|2[0-4])(:\d\d?){0,2}` +
	`((<[A-Za-z0-9+-]+>|[A-Za-z]{3,})([+-]?([01]?\d|2[0-4])(:\d\d?){0,2})?(,[^,]+,[^,]+)?)?$`)

// ruleZone returns the zone that a POSIX rule describes. Package time evaluates such a rule only as the
// footer of a zone file (RFC 8536, section 3.3), so ruleZone builds a file without transitions. If the
// footer is invalid, package time uses the file's only time type, whose name no rule can have.
func ruleZone(rule string) (*time.Location, bool) {
	const (
		invalid = "?"
		// The counts of indicators, leap seconds and transitions are 0. There is 1 type, and 2 bytes of names.
		counts = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x00\x01" + "\x00\x00\x00\x02"
	)
	block := "TZif2" + strings.Repeat("\x00", 15) + counts + "\x00\x00\x00\x00\x00\x00" + invalid + "\x00"
	zone, err := time.LoadLocationFromTZData("Local", []byte(block+block+"\n"+rule+"\n"))
	if err != nil || !ruleForm.MatchString(rule) {
		return nil, false
	}
	name, _ := time.Unix(0, 0).In(zone).Zone()
	return zone, name != invalid
}

// zoneArchive has the zone files of the IANA release in zones.version, which are in the public domain.
// "deploy/zones.sh builtin" replaces both files.
//
//go:embed zones.tar.gz
var zoneArchive []byte

// builtinZones returns the files in zoneArchive by name. The caller must not modify them.
var builtinZones = sync.OnceValue(func() map[string][]byte {
	files, err := unpack(zoneArchive)
	if err != nil {
		panic("the built-in time zones are damaged: " + err.Error())
	}
	return files
})

func unpack(archive []byte) (map[string][]byte, error) {
	plain, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	for r := tar.NewReader(plain); ; {
		h, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return files, nil
		case err == nil && h.Typeflag == tar.TypeLink: // its target precedes it
			files[h.Name] = files[h.Linkname]
		case err == nil && h.Typeflag == tar.TypeReg:
			files[h.Name], err = io.ReadAll(r)
		}
		if err != nil {
			return nil, err
		}
	}
}
