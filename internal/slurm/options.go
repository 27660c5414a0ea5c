package slurm

import (
	"fmt"
	"slices"
	"strings"
)

// Option is one that a command accepts.
type Option struct {
	// Long is its name without dashes. Every option has one.
	Long string
	// Short is its letter, or 0.
	Short byte
	// Value names its value in the help, such as "TIME". An option without a value leaves it empty.
	Value string
	// Optional says that the value may be missing. Such a value follows "=" or the letter at once.
	Optional bool
	// Variable of the environment that sets it if the command line does not.
	Variable string
	// Aliases are other long names.
	Aliases []string
	// Help is a line for people. An option without one is accepted and not listed.
	Help string
}

// Options are all that a command accepts.
type Options []Option

// Setting is an option as it was given. Name is its long name, however it was typed.
type Setting struct{ Name, Value string }

// Line is a command line that has been read.
type Line struct {
	// Settings are in the order in which they were given.
	Settings []Setting
	// Args are the words that are no options.
	Args []string
}

// Has says whether an option was given.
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

// OptionError is a mistake in the form of a command line. Its text is that of getopt_long.
type OptionError string

func (e OptionError) Error() string { return string(e) }

func optionErrorf(format string, args ...any) error { return OptionError(fmt.Sprintf(format, args...)) }

// Parse reads a command line as getopt_long does: letters may be joined (-hr, -ojobid), a long name may be cut while it stays unique, a
// value follows "=" or is the next word, and "--" ends the options. Options and other words may come in any order.
func (o Options) Parse(words []string) (Line, error) { return o.parse(words, false) }

// ParseLeading is Parse for commands that start a program: the first word that is no option ends the options.
func (o Options) ParseLeading(words []string) (Line, error) { return o.parse(words, true) }

func (o Options) parse(words []string, leading bool) (line Line, err error) {
	for len(words) > 0 && err == nil {
		word, rest := words[0], words[1:]
		switch {
		case word == "--":
			line.Args = append(line.Args, rest...)
			return line, nil
		case strings.HasPrefix(word, "--"):
			words, err = o.readLong(&line, word, rest)
		case len(word) > 1 && word[0] == '-':
			words, err = o.readLetters(&line, word[1:], rest)
		case leading:
			line.Args = words
			return line, nil
		default:
			line.Args, words = append(line.Args, word), rest
		}
	}
	return line, err
}

// readLong adds one long option to the line, and returns the words that it has not used.
func (o Options) readLong(line *Line, word string, rest []string) ([]string, error) {
	name, value, valued := strings.Cut(word[2:], "=")
	var matches Options
	for _, option := range o {
		if option.Long == name || slices.Contains(option.Aliases, name) {
			matches = Options{option}
			break
		}
		if begins := func(long string) bool { return strings.HasPrefix(long, name) }; begins(option.Long) || slices.ContainsFunc(option.Aliases, begins) {
			matches = append(matches, option)
		}
	}
	if len(matches) == 0 || name == "" {
		return nil, optionErrorf("unrecognized option '%s'", word)
	}
	if len(matches) > 1 {
		var possible strings.Builder
		for _, option := range matches {
			fmt.Fprintf(&possible, " '--%s'", option.Long)
		}
		return nil, optionErrorf("option '%s' is ambiguous; possibilities:%s", word, &possible)
	}
	option := matches[0]
	switch {
	case option.Value == "" && valued:
		return nil, optionErrorf("option '--%s' doesn't allow an argument", option.Long)
	case option.Value != "" && !valued && !option.Optional:
		if len(rest) == 0 {
			return nil, optionErrorf("option '--%s' requires an argument", option.Long)
		}
		value, rest = rest[0], rest[1:]
	}
	line.Settings = append(line.Settings, Setting{option.Long, value})
	return rest, nil
}

// readLetters adds the short options of one word to the line, and returns the words that it has not used.
func (o Options) readLetters(line *Line, letters string, rest []string) ([]string, error) {
	for letters != "" {
		letter := letters[0]
		at := slices.IndexFunc(o, func(option Option) bool { return option.Short == letter })
		if at < 0 || letter == 0 {
			return nil, optionErrorf("invalid option -- '%c'", []rune(letters)[0])
		}
		option, value := o[at], ""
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

// FromEnvironment returns the settings that variables make. Put them before those of the command line, which then win.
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

// Help lists the options, a line for each.
func (o Options) Help() string {
	var text strings.Builder
	for _, option := range o {
		if option.Help == "" {
			continue
		}
		form := "    --" + option.Long
		if option.Short != 0 {
			form = fmt.Sprintf("-%c, --%s", option.Short, option.Long)
		}
		if option.Optional {
			form += "[=" + option.Value + "]"
		} else if option.Value != "" {
			form += "=" + option.Value
		}
		fmt.Fprintf(&text, "  %-30s %s\n", form, option.Help)
	}
	return text.String()
}
