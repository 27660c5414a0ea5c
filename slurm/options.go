package slurm

import (
	"fmt"
	"slices"
	"strings"
)

// Option describes a command-line option.
type Option struct {
	// Long is the name without dashes. It is required.
	Long string
	// Short is the one-letter name, or 0.
	Short byte
	// Value is the placeholder for the argument in the help, such as "TIME". It is empty if the option takes no
	// argument.
	Value string
	// Optional is set if the argument may be omitted. It must then directly follow "=" or the short name.
	Optional bool
	// Variable is the environment variable that provides the default.
	Variable string
	// Aliases are other long names.
	Aliases []string
	// Help is a one-line description. An option without one is accepted but not listed.
	Help string
}

// Options is the set of options that a command accepts.
type Options []Option

// Setting is one occurrence of an option. Name is always the long name.
type Setting struct{ Name, Value string }

// Line is a parsed command line.
type Line struct {
	// Settings are in the order in which they were given.
	Settings []Setting
	// Args holds the positional arguments.
	Args []string
}

// Has reports whether an option was given.
func (l Line) Has(name string) bool {
	return slices.ContainsFunc(l.Settings, func(s Setting) bool { return s.Name == name })
}

// Value returns the last value of an option, or "".
func (l Line) Value(name string) string {
	for _, s := range slices.Backward(l.Settings) {
		if s.Name == name {
			return s.Value
		}
	}
	return ""
}

// List returns the last value of an option, split at commas.
func (l Line) List(name string) []string {
	return strings.FieldsFunc(l.Value(name), func(r rune) bool { return r == ',' })
}

// OptionError is a syntax error in a command line. Its text matches that of getopt_long.
type OptionError string

func (e OptionError) Error() string { return string(e) }

func optionErrorf(format string, args ...any) error { return OptionError(fmt.Sprintf(format, args...)) }

// Parse parses a command line like getopt_long: short options may be combined (-hr, -ojobid), long names may be
// abbreviated to a unique prefix, an argument follows "=" or is the next word, and "--" ends the options. Options and
// positional arguments may be mixed.
func (o Options) Parse(words []string) (Line, error) { return o.parse(words, false) }

// ParseLeading is like Parse, but the first positional argument ends the options. It is for commands that run a
// program.
func (o Options) ParseLeading(words []string) (Line, error) { return o.parse(words, true) }

func (o Options) parse(words []string, stopAtArg bool) (line Line, err error) {
	for len(words) > 0 && err == nil {
		word, rest := words[0], words[1:]
		switch {
		case word == "--":
			line.Args = append(line.Args, rest...)
			return line, nil
		case strings.HasPrefix(word, "--"):
			words, err = o.parseLong(&line, word, rest)
		case len(word) > 1 && word[0] == '-':
			words, err = o.parseShort(&line, word[1:], rest)
		case stopAtArg:
			line.Args = words
			return line, nil
		default:
			line.Args, words = append(line.Args, word), rest
		}
	}
	return line, err
}

// parseLong adds one long option to line and returns the remaining words.
func (o Options) parseLong(line *Line, word string, rest []string) ([]string, error) {
	name, value, hasValue := strings.Cut(word[2:], "=")
	matchesPrefix := func(long string) bool { return strings.HasPrefix(long, name) }
	var matches Options
	for _, option := range o {
		if option.Long == name || slices.Contains(option.Aliases, name) {
			matches = Options{option}
			break
		}
		if matchesPrefix(option.Long) || slices.ContainsFunc(option.Aliases, matchesPrefix) {
			matches = append(matches, option)
		}
	}
	if len(matches) == 0 || name == "" {
		return nil, optionErrorf("unrecognized option '%s'", word)
	}
	if len(matches) > 1 {
		var candidates strings.Builder
		for _, option := range matches {
			fmt.Fprintf(&candidates, " '--%s'", option.Long)
		}
		return nil, optionErrorf("option '%s' is ambiguous; possibilities:%s", word, &candidates)
	}
	option := matches[0]
	switch {
	case option.Value == "" && hasValue:
		return nil, optionErrorf("option '--%s' doesn't allow an argument", option.Long)
	case option.Value != "" && !hasValue && !option.Optional:
		if len(rest) == 0 {
			return nil, optionErrorf("option '--%s' requires an argument", option.Long)
		}
		value, rest = rest[0], rest[1:]
	}
	line.Settings = append(line.Settings, Setting{option.Long, value})
	return rest, nil
}

// parseShort adds the short options of one word to line and returns the remaining words.
func (o Options) parseShort(line *Line, letters string, rest []string) ([]string, error) {
	for letters != "" {
		letter := letters[0]
		i := slices.IndexFunc(o, func(option Option) bool { return option.Short == letter })
		if i < 0 || letter == 0 {
			return nil, optionErrorf("invalid option -- '%c'", []rune(letters)[0])
		}
		option, value := o[i], ""
		letters = letters[1:]
		if option.Value != "" {
			value, letters = letters, ""
			if value == "" && !option.Optional {
				if len(rest) == 0 {
					return nil, optionErrorf("option requires an argument -- '%c'", letter)
				}
				value, rest = rest[0], rest[1:]
			}
		}
		line.Settings = append(line.Settings, Setting{option.Long, value})
	}
	return rest, nil
}

// FromEnvironment returns the settings from environment variables. Put them before the command line's settings, so that
// the command line takes precedence.
func (o Options) FromEnvironment(lookup func(name string) (string, bool)) []Setting {
	var settings []Setting
	for _, option := range o {
		if option.Variable == "" {
			continue
		}
		if value, ok := lookup(option.Variable); ok && (value != "" || option.Value == "") {
			settings = append(settings, Setting{option.Long, value})
		}
	}
	return settings
}

// Help returns one line of help per documented option.
func (o Options) Help() string {
	var text strings.Builder
	for _, option := range o {
		if option.Help == "" {
			continue
		}
		usage := "    --" + option.Long
		if option.Short != 0 {
			usage = fmt.Sprintf("-%c, --%s", option.Short, option.Long)
		}
		if option.Optional {
			usage += "[=" + option.Value + "]"
		} else if option.Value != "" {
			usage += "=" + option.Value
		}
		fmt.Fprintf(&text, "  %-30s %s\n", usage, option.Help)
	}
	return text.String()
}
