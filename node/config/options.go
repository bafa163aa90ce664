package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

// Options maps the names of settings to their values, as a command line spells them in sales,ordered,rate=1MB/s. An
// empty value restores the default. Semicolons separate the items of a list.
type Options map[string]string

const listSeparator = ";"

// ErrUnknownOption is returned for a word that is not an option, unless another kind of directory has that option.
var ErrUnknownOption = errors.New("is not an option")

func (o Options) names() []string { return slices.Sorted(maps.Keys(o)) }

// HasValues reports whether any option does more than restore a default.
func (o Options) HasValues() bool {
	return slices.ContainsFunc(o.names(), func(name string) bool { return o[name] != "" })
}

// Merged returns the options of both o and p, which must not contradict each other.
func (o Options) Merged(p Options) (Options, error) {
	all := Options{}
	maps.Copy(all, o)
	for _, name := range p.names() {
		if value, isNamed := o[name]; isNamed && value != p[name] {
			return nil, fmt.Errorf("%s is given twice, with different values", name)
		}
		all[name] = p[name]
	}
	return all, nil
}

// Words returns the options as [Schema.Parse] reads them, sorted by name.
func (o Options) Words() (words []string) {
	for _, name := range o.names() {
		switch value := o[name]; {
		case value == "":
			words = append(words, "no-"+name)
		case value == "true":
			words = append(words, name)
		case strings.Contains(value, `",`):
			words = append(words, name+"='"+value+"'")
		case strings.ContainsAny(value, `,"'`):
			words = append(words, name+`="`+value+`"`)
		default:
			words = append(words, name+"="+value)
		}
	}
	return words
}

// After returns the value of a flag: a subject, such as a cluster, and the options.
func (o Options) After(subject string) string {
	return strings.Join(append([]string{subject}, o.Words()...), ",")
}

// List returns the values of an option that can be repeated.
func (o Options) List(name string) []string {
	if o[name] == "" {
		return nil
	}
	return strings.Split(o[name], listSeparator)
}

// SplitOptions splits a text at its commas. A value in quotes, as in NAME="a,b", keeps its commas and loses the quotes.
// A shell pattern keeps the commas between its braces.
func SplitOptions(text string) (words []string, _ error) {
	for text += ","; text != ""; {
		word, rest, _ := strings.Cut(text, ",")
		if name, value, _ := strings.Cut(word, "="); strings.IndexAny(value, `"'`) == 0 {
			quoted, after, isClosed := strings.Cut(text[len(name)+2:], value[:1]+",")
			if !isClosed {
				return nil, fmt.Errorf("the value of %s lacks its closing quote", quote(name))
			}
			word = name + "=" + quoted
			rest = after
		} else if isPatternSetting(optionName(name)) {
			end := patternEnd(text)
			word = text[:end]
			rest = text[end+1:]
		}
		words = append(words, word)
		text = rest
	}
	return words, nil
}

// patternEnd returns the position of the first comma outside braces. If a brace is not closed, it returns the position
// of the first comma.
func patternEnd(text string) int {
	depth := 0
	for i, c := range text {
		switch {
		case c == '{':
			depth++
		case c == '}' && depth > 0:
			depth--
		case c == ',' && depth == 0:
			return i
		}
	}
	return strings.IndexByte(text, ',')
}

// optionName normalizes a name, which may have any case, and - in place of _.
func optionName(word string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimSpace(word)), "-", "_")
}

// Parse reads words of the forms NAME, NAME=VALUE and no-NAME. Repeating the name of a list adds an item.
func (s Schema) Parse(words []string) (Options, error) {
	o := Options{}
	for i, word := range words {
		name, value, err := s.parseWord(word)
		if i > 0 && errors.Is(err, ErrUnknownOption) {
			return nil, fmt.Errorf("%w%s", err, commaHint(words[i-1]))
		} else if err != nil {
			return nil, err
		}
		if earlier, isRepeated := o[name]; isRepeated && earlier != value {
			if _, isList := s.zero(name).([]string); !isList || earlier == "" || value == "" {
				return nil, fmt.Errorf("%s is given twice, with different values", name)
			}
			value = earlier + listSeparator + value
		}
		o[name] = value
	}
	c, err := s.decode(o)
	if err != nil {
		return o, cmp.Or(s.suggestLongerName(o), err)
	}
	return o, c.Warnings.first() // an ambiguous value is easy to type again
}

const repeatFrom = "repeat from, as in from=shop-1,from=shop-2"

// commaHint returns a further line for the error about an unknown word that may continue the previous value, or "".
func commaHint(previous string) string {
	switch name, _, hasValue := strings.Cut(previous, "="); {
	case !hasValue:
		return ""
	case optionName(name) == "from":
		return "\nFor several senders, " + repeatFrom
	case isPatternSetting(optionName(name)):
		return "\nPut several patterns in braces, as in '" + optionName(name) + "={*.csv,*.txt}'"
	}
	return "\nPut a value that has a comma in quotes, as in 'NAME=\"a,b\"'"
}

// suggestLongerName returns an error if a malformed value fits an option whose name has a further word, or else nil.
func (s Schema) suggestLongerName(o Options) error {
	for _, name := range o.names() {
		err := s.Check(Options{name: o[name]})
		for _, longer := range s.Names() {
			if err != nil && strings.HasSuffix(longer, "_"+name) && s.Check(Options{longer: o[name]}) == nil {
				return fmt.Errorf("%w, or did you mean %q?", err, longer)
			}
		}
	}
	return nil
}

func (s Schema) parseWord(word string) (name, value string, _ error) {
	typed, value, hasValue := strings.Cut(word, "=")
	name, restores := strings.CutPrefix(optionName(typed), "no_")
	switch _, isSwitch := s.zero(name).(bool); {
	case s.zero(name) == nil:
		return "", "", s.unknown(typed)
	case restores && hasValue:
		return "", "", fmt.Errorf("no-%s restores the default, and takes no value", name)
	case restores:
		return name, "", nil
	case isSwitch && !hasValue:
		return name, "true", nil
	case value == "":
		return "", "", fmt.Errorf("%s needs a value, as in %[1]s=VALUE; no-%[1]s restores the default", name)
	case name == "from" && strings.Contains(value, ",") && !strings.ContainsAny(value, "{["): // it would match no sender
		return "", "", errors.New("the name of a sender has no comma; " + repeatFrom)
	case !isPrintable(value):
		return "", "", fmt.Errorf("the value of %s has a control character or invalid UTF-8", name)
	}
	return name, value, nil
}

func isPrintable(value string) bool {
	return utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl)
}

// spellings returns the names of the options, and the short forms that an inbox has.
func (s Schema) spellings() []string {
	if s.List == InboxSchema().List {
		return append(s.Names(), OptionReplace, OptionProcessed)
	}
	return s.Names()
}

// nearest returns the option that a word names or misspells, or "".
func (s Schema) nearest(word string) string {
	name, restores := strings.CutPrefix(optionName(word), "no_")
	near := closestMatch(name, s.spellings())
	if restores && near != "" {
		return "no-" + near
	}
	return near
}

// flagWith returns the flag for the kind of directory that has an option, or "".
func flagWith(word string) string {
	switch name := strings.TrimPrefix(optionName(word), "no_"); {
	case slices.Contains(SendSchema().spellings(), name):
		return "--send"
	case slices.Contains(CopySchema().spellings(), name):
		return "--copy"
	case slices.Contains(InboxSchema().spellings(), name):
		return "--collect"
	}
	return ""
}

func (s Schema) unknown(word string) error {
	isDirectory := s.List == OutboxSchema().List || s.List == InboxSchema().List
	if flag := flagWith(word); isDirectory && flag != "" {
		return fmt.Errorf("%s is not an option of %s; it belongs to %s", quote(word), s.Noun, flag)
	}
	if s.zero("keep") != nil && strings.TrimPrefix(optionName(word), "no_") == "archive" {
		return fmt.Errorf("%s is not an option of %s; on the outbox's machine, use the flag --archive DIRECTORY or --no-archive; "+
			"the centre can set keep=TIME", quote(word), s.Noun)
	}
	if end := strings.IndexAny(word, ": "); end > 0 && s.zero(optionName(word[:end])) != nil {
		return fmt.Errorf("%s %w of %s; a value follows =, as in %s=VALUE", quote(word), ErrUnknownOption, s.Noun, word[:end])
	}
	if near := s.nearest(word); near != "" {
		return fmt.Errorf("%s %w of %s; did you mean %q?", quote(word), ErrUnknownOption, s.Noun, near)
	}
	return fmt.Errorf("%s %w of %s; the options are %s", quote(word), ErrUnknownOption, s.Noun, strings.Join(s.spellings(), ", "))
}

// HasSameValue reports whether an option has the same value in o and other, apart from the order of a list.
func (o Options) HasSameValue(name string, other Options) bool {
	items := func(value string) []string { return slices.Sorted(strings.SplitSeq(value, listSeparator)) }
	return slices.Equal(items(o[name]), items(other[name]))
}

var (
	// rateLike matches a rate, even with a wrong unit, or after a name that lacks its =.
	rateLike = regexp.MustCompile(`(?i)^ *([a-z_-]+[: ]+|rate)?[\d.]+ ?[kmgt]?i?(b|bit)/(s|sec|min|h)$`)
	// hoursLike matches a word that ends in a range of times and a time zone.
	hoursLike = regexp.MustCompile(`^[^/]*\d:\d\d-\d+:\d\d [A-Z]\w+(/[A-Z][\w-]+)+$`)
)

// IsUnlikePath reports whether a word after a comma is meant as an option, even if it has a slash. The words date=1/c
// and rate=8000/c may be the rest of a path, so a name is not enough: the value must have a syntax of its own.
func (s Schema) IsUnlikePath(word string) bool {
	typed, value, hasValue := strings.Cut(word, "=")
	if !hasValue || strings.ContainsAny(typed, `/\`) {
		return rateLike.MatchString(word) || hoursLike.MatchString(word)
	}
	name := optionName(typed)
	field := s.zero(name)
	_, isPattern := field.(*regexp.Regexp)
	_, isList := field.([]string)
	isQuoted := strings.IndexAny(value, `"'`) == 0
	switch {
	case field != nil && isQuoted, isPattern && strings.ContainsAny(value, `^$*?|([\`):
		return true
	case isList && isPatternSetting(name), field != nil && name == OptionExcludeFrom: // as in exclude=cache/
		return true
	case strings.HasSuffix(value, "/"):
		return false
	case isList, field != nil && strings.Contains(value, "*"): // a schedule
		return true
	case name == "rate" && strings.HasSuffix(value, "/s"), rateLike.MatchString(value):
		return true
	}
	isAbsolute := strings.HasPrefix(value, "/") || strings.HasPrefix(value, "~/")
	return isAbsolute || isWindowWithZone(value)
}

func isWindowWithZone(value string) bool {
	_, err := sendwindow.Parse(value)
	return err == nil && strings.Contains(value, " ") && strings.Contains(value, "/")
}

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
	if c.Tree {
		defaults.Subdirectories = true
	}
	o := InboxSchema().without("an inbox", "id", "address", "port").differences(reflect.ValueOf(c), reflect.ValueOf(defaults))
	if c.DeclinesWorker {
		o[OptionWorker] = "false"
	}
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
		size, _ := parseSize("1" + unit) // the units are valid
		if n >= size && n%size == 0 {
			return fmt.Sprintf("%d%s", n/size, unit)
		}
	}
	return fmt.Sprintf("%dB", n)
}
